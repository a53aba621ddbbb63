package check

import (
	"errors"
	"fmt"
	"strings"

	"virtlvm/internal/api"
)

// checkPeers: verifies the daemon connections that live migration needs in both directions.
func checkPeers(f *Facts) Result {
	if f.Peers.Err != nil && len(f.Peers.Value) == 0 {
		return skip("%s", f.Peers.Err)
	}
	var found findings
	var good, silent []string
	for _, p := range f.Peers.Value {
		refused, isRefused := errors.AsType[*api.RefusedRelease](p.Err)
		switch v := p.Version; {
		case !p.Asked:
			silent = append(silent, p.Name)
		case isRefused:
			found.fail(refused.Remedy(), "%s", refused)
		case p.Err != nil:
			found.fail("run "+api.Advise("virtlvm peer test %s", p.Name).String(), "%s", p.Err)
		case v.ProtocolMajor != api.ProtocolMajor || v.ProtocolMinor != api.ProtocolMinor:
			found.warn("upgrade virtlvm on the older host", "%s uses protocol %d.%d, but this host uses %d.%d", p.Name, v.ProtocolMajor, v.ProtocolMinor, api.ProtocolMajor, api.ProtocolMinor)
		case len(v.Lacks()) > 0:
			found.warn("upgrade virtlvm on "+p.Name, "%s (%s) lacks %s", p.Name, v.Version, strings.Join(v.Lacks(), ", "))
		default:
			good = append(good, fmt.Sprintf("%s (%s)", p.Name, v.Version))
		}
	}
	switch {
	case f.Peers.Err != nil:
		found.warn("", "the host list is incomplete: %s", f.Peers.Err)
	case len(f.Peers.Value) == 0 && f.Alone:
		return skip("virtlvmd is not running")
	case len(f.Peers.Value) == 0:
		return skip("no other live hosts")
	case found.state == "" && len(good) == 0:
		return skip("not tested: %s", join(silent, ", "))
	}
	return found.result("%s", join(good, ", "))
}

// Silent returns the report for an unreachable host.
func Silent(host string, err error) api.CheckReport {
	return api.CheckReport{Host: host, Results: []api.CheckResult{{
		ID: "hosts.answers", Group: groupHosts, Title: "host availability", State: api.CheckFail,
		Detail: api.OneLine(err.Error()), Fix: "run " + api.Advise("virtlvm peer test %s", host).String(),
	}}}
}

// Compare adds the findings that require the reports of several hosts.
func Compare(reports []api.CheckReport) {
	hosts := map[int][]string{}
	for _, r := range reports {
		if r.HostID > 0 {
			hosts[r.HostID] = append(hosts[r.HostID], r.Host)
		}
	}
	for _, r := range reports {
		if len(hosts[r.HostID]) < 2 {
			continue
		}
		for i := range r.Results {
			if line := &r.Results[i]; line.ID == "lvm.host_id_unique" {
				line.State = api.CheckFail
				line.Detail = fmt.Sprintf("%s have host_id %d", strings.Join(hosts[r.HostID], " and "), r.HostID)
				line.Fix = "give each host a unique host_id in /etc/lvm/lvmlocal.conf"
			}
		}
	}
}
