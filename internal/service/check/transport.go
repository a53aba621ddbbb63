package check

import (
	"context"
	"strings"

	"virtlvm/internal/cluster/trust"
)

// Transport is the state of what the data connections of migrations need.
type Transport struct {
	Network error // this host has no address in the migration network
	TLS     trust.Status
}

func (s *Sources) gatherTransport(ctx context.Context, f *Facts) {
	if s.Transport != nil {
		f.Load.Transport = s.Transport(ctx)
	}
}

func checkTransport(f *Facts) Result {
	tls := f.Load.Transport.TLS
	var found findings
	if err := f.Load.Transport.Network; err != nil {
		found.fail("until this is corrected, no guest can migrate from or to this host", "%v", err)
	}
	for _, failure := range tls.Failures {
		found.fail(failure.Remedy, "guests cannot migrate: %s", failure.Detail)
	}
	for _, risk := range tls.Risks {
		found.warn(risk.Remedy, "%s", risk.Detail)
	}
	needsAlarm := found.state != ""

	if tls.Off {
		found.warn("delete 'tls = false' from virtlvm.toml, and run 'systemctl reload virtlvmd'",
			"migration.tls is off, so the memory and disks of guests leave this host in clear text")
	}
	if hosts := strings.Join(tls.Unable, ", "); hosts != "" {
		found.warn("run 'virtlvm check --cluster'", "no guest can migrate from or to %s, whose certificates are unusable", hosts)
	}

	issuer := "virtlvm's certificates"
	if tls.Dir != "" {
		issuer = "the certificates in " + tls.Dir
	}
	result := found.result("encrypted with %s", issuer)
	result.expected = !needsAlarm
	return result
}
