package hosts

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/admin"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// An automatic restart takes most guests to the host to which the drain would have migrated them.
func TestInterruptedDrainNamesTheRestartedGuests(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		drain := admin.Request{Host: "kvm-b", Kind: api.KindHostDrain, Args: api.DrainArgs{Host: "kvm-a"}}
		result := f.Disturb([]admin.Request{drain}, admin.Disturbance{CutAt: 1, Dying: func(string, admin.Domain) {}})
		require.Equal(t, "kvm-a", result.Cut)
		f.AwaitRunning(len(f.Policies))
		time.Sleep(10 * time.Minute)

		all, err := f.Hosts[1].Node().Commands().List(ctx, api.CommandFilter{Limit: 100, Submitted: true})
		require.NoError(t, err)
		i := slices.IndexFunc(all, func(c api.Command) bool { return c.Kind == api.KindHostDrain })
		for _, p := range f.Policies {
			assert.Contains(t, all[i].Error, p.Guest)
		}
	})
}
