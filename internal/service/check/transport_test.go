package check

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/cluster/trust"
)

func TestTransportPassesOnlyIfMigrationsAreEncrypted(t *testing.T) {
	finding := []trust.Finding{{Detail: "it is old", Remedy: "renew it"}}
	alarms := func(f *Facts) []*alarm.Problem { return slices.Concat(alarmsOf(f, false), alarmsOf(f, true)) }
	for _, tt := range []struct {
		status        trust.Status
		state, detail string
		alarms        int
	}{
		{trust.Status{}, api.CheckPass, "encrypted with virtlvm's certificates", 0},
		{trust.Status{Dir: "/etc/pki/qemu"}, api.CheckPass, "in /etc/pki/qemu", 0},
		{trust.Status{Off: true}, api.CheckWarn, "in clear text", 0},
		{trust.Status{Unable: []string{"kvm-b"}}, api.CheckWarn, "from or to kvm-b", 0},
		{trust.Status{Risks: finding, Unable: []string{"kvm-b"}}, api.CheckWarn, "it is old", 1},
		{trust.Status{Failures: finding}, api.CheckFail, "it is old", 1},
	} {
		f := good()
		others := len(alarms(f))
		f.Load.Transport.TLS = tt.status
		result := checkTransport(f)
		assert.Equal(t, tt.state, result.State, tt.detail)
		assert.Contains(t, result.Detail, tt.detail)
		assert.Len(t, alarms(f), others+tt.alarms, tt.detail)
	}
}
