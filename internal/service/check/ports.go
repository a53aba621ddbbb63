package check

import (
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/ports"
)

const portsID = "hosts.migration_ports"

// checkPorts judges this host as a destination.
func checkPorts(f *Facts) Result {
	if err := f.Ports.Untested[f.Host]; err != nil {
		return unknown(err)
	}
	sources := slices.DeleteFunc(slices.Clone(f.Ports.Hosts), func(host string) bool { return host == f.Host || f.Ports.Untested[host] != nil })
	if len(sources) == 0 {
		return skip("tested only with --cluster, and with another host")
	}
	var found findings
	for _, b := range f.Ports.Blocked {
		if b.To == f.Host {
			found.fail(b.Fix, "%s", b.Problem)
		}
	}
	return found.result("open for %s", join(sources, ", "))
}

// addPorts enters a test of the migration ports into the reports. That of a silent host has no such line.
func addPorts(reports []api.CheckReport, tested ports.Result) {
	for _, report := range reports {
		if i := slices.IndexFunc(report.Results, func(r api.CheckResult) bool { return r.ID == portsID }); i >= 0 {
			line, r := &report.Results[i], checkPorts(&Facts{Host: report.Host, Ports: tested})
			line.State, line.Detail, line.Fix = r.State, r.Detail, r.Fix
		}
	}
}
