package guest

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// scanAround scans the records on a host, and runs a function between the scan's listing and its use.
func scanAround(t *testing.T, r *rig.Rig, h *cluster.Host, meanwhile func()) {
	t.Helper()
	type slowScan struct{}
	interrupted := false
	r.Cluster.Advance(time.Minute) // the cached table of hosts expires, so the scan reads it after the listing
	r.Cluster.At.Set(func(ctx context.Context, _ *cluster.Daemon, p cluster.Point) {
		readsHosts := p.After && strings.HasPrefix(p.What, "sanlock client gets")
		if ctx.Value(slowScan{}) != nil && readsHosts && !interrupted {
			interrupted = true
			meanwhile()
		}
	})
	defer r.Cluster.At.Set(nil)

	h.Node().Registry.Scan(context.WithValue(ctx, slowScan{}, true), "vg_san")
	require.True(t, interrupted)
}

// The host would otherwise define the guest again whenever it is undefined, until the next scan.
func TestSlowScanDoesNotReviveARegistration(t *testing.T) {
	suite.Ordinary(t)
	for kind, args := range map[string]any{api.KindGuestUnregister: rig.VM1Args, api.KindGuestDelete: rig.DeleteVM1} {
		for _, scanner := range []string{"kvm-a", "kvm-b"} {
			t.Run(kind+" on "+scanner, func(t *testing.T) {
				r, _ := rig.NewRegistered(t)
				h := r.Cluster.Hosts[scanner]
				scanAround(t, r, h, func() { r.SucceedsOn(r.A, kind, args) })
				assert.Empty(t, h.Node().Registry.Entries())
			})
		}
	}
}
