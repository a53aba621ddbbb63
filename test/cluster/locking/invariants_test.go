package locking

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/engine"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/libvirt/running"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
	"virtlvm/test/san"
)

// The checks themselves can fail: a rule is broken, and what follows from that is seen. The
// random schedules are tested so by make mutants.

// alwaysGood answers every question for a grant with yes.
type alwaysGood struct{ api.Caller }

func (p alwaysGood) Call(ctx context.Context, host, path string, in, out any) error {
	if answer, ok := out.(*api.GrantAnswer); ok {
		answer.Good = true
		return nil
	}
	return p.Caller.Call(ctx, host, path, in, out)
}

// blind sees no guests.
type blind struct{ env.Guests }

func (b blind) ObserveGuest(_, _ string) (running.Snapshot, error) { return b.Observe() }

func (blind) Observe() (running.Snapshot, error) {
	return running.Snapshot{ByUUID: map[string]running.Guest{}}, nil
}

// whenBroken runs a test of vm1 on kvm-a with rules broken, and returns what is unsettled at
// last.
func whenBroken(t *testing.T, o cluster.Options, test func(c *cluster.Cluster)) (unsettled []string) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		o.Hosts, o.Memory, o.Timeout = pair(), true, 20*time.Second
		c := cluster.NewWith(t, o)
		for _, host := range o.Hosts {
			c.Hosts[host].StartDaemon()
		}
		vm1Runs(t, c)
		test(c)
		c.PollUnsettled(5 * time.Minute)
		unsettled = c.Unsettled(ctx)
	})
	return unsettled
}

func TestSharedForEverIsSeen(t *testing.T) {
	suite.Ordinary(t)
	o := cluster.Options{Break: func(_ *cluster.Daemon, deps *engine.Deps) { deps.Peers = alwaysGood{deps.Peers} }}
	bad := whenBroken(t, o, func(c *cluster.Cluster) {
		require.Error(t, migrate(c, "kvm-a", "kvm-b", fakevirt.MigrateOptions{Step: failAt(fakevirt.StepMigrateHook, errors.New("refused"))}))
	})
	require.NotEmpty(t, bad)
	assert.Contains(t, bad[0], "kvm-a: vg_san/vm1 is sh (active true), wanted \"ex\"")
}

func TestLockLostUnderAGuestIsSeen(t *testing.T) {
	suite.Ordinary(t)
	bad := ""
	whenBroken(t, cluster.Options{}, func(c *cluster.Cluster) {
		a := c.Hosts["kvm-a"]
		require.NoError(t, a.LVM.LoseLockspace("vg_san"))
		bad = c.Unsafe(nobody)
		require.NoError(t, a.Virt.Destroy(ctx, vm1))
		a.PowerCut() // nothing else ends that state
	})
	assert.Contains(t, bad, "guest vm1 has vg_san/vm1 open on kvm-a, which is not active and locked there")
}

func TestGuestThatIsNotSeenIsSeenToBeMissing(t *testing.T) {
	suite.Ordinary(t)
	o := cluster.Options{Break: func(_ *cluster.Daemon, deps *engine.Deps) { deps.Guests = blind{} }}
	bad := whenBroken(t, o, func(*cluster.Cluster) { time.Sleep(2 * time.Minute) })
	require.NotEmpty(t, bad)
	assert.Contains(t, bad[0], "pending: vg_san/vm1 wanted off is ex: it is open on this host")
}

func TestExclusiveIsAlone(t *testing.T) {
	suite.Ordinary(t)
	ex, sh := san.Held{Volume: "v/l", Lock: "ex", Active: true}, san.Held{Volume: "v/l", Lock: "sh", Active: true}
	orphan := san.Held{Volume: "v/l", Lock: "orphan ex"}
	for _, tt := range []struct {
		table map[string][]san.Held
		bad   bool
	}{
		{map[string][]san.Held{"a": {ex}, "b": {ex}}, true},
		{map[string][]san.Held{"a": {ex}, "b": {sh}}, true},
		{map[string][]san.Held{"a": {sh}, "b": {orphan}}, true},
		{map[string][]san.Held{"a": {sh}, "b": {sh}}, false},
		{map[string][]san.Held{"a": {ex}, "b": {{Volume: "v/other", Lock: "ex"}}}, false},
	} {
		assert.Equal(t, tt.bad, cluster.ExclusiveBesideAnother(tt.table) != "", "%v", tt.table)
	}
}
