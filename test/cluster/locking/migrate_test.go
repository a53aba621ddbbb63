package locking

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
	"virtlvm/test/san"
)

// two makes a cluster of two hosts, with the guest vm1 running on the first. The
// scenarios below are named after the rows of docs/development/testing.md: what must hold.
func two(t *testing.T) (c *cluster.Cluster, a, b *cluster.Host) {
	t.Helper()
	c = cluster.New(t, "kvm-a", "kvm-b")
	a, b = c.Hosts["kvm-a"], c.Hosts["kvm-b"]
	cluster.AddVolumes(t, c, "vm1")
	cluster.Define(t, a, "vm1", 1, cluster.Disk{Path: "vm1"})
	cluster.Define(t, b, "vm1", 1, cluster.Disk{Path: "vm1"})
	require.NoError(t, a.Virt.Start(ctx, "vm1"))
	return c, a, b
}

// neverTwice checks, at each step of a migration, what LVM must never show.
func neverTwice(t *testing.T, a, b *cluster.Host) func(fakevirt.Step) error {
	return func(s fakevirt.Step) error {
		ma, mb := a.Mode("vm1"), b.Mode("vm1")
		if ma == "ex" && mb != "un" || mb == "ex" && ma != "un" {
			t.Errorf("%s: kvm-a %s, kvm-b %s", s, ma, mb)
		}
		return nil
	}
}

// What the source lets go of is taken at once: other hints wait for more of them, here for
// ever, and this one does not.
func TestTheEndOfAMigrationIsSeenAtOnce(t *testing.T) {
	suite.Ordinary(t, suite.Alone)
	c := cluster.NewWith(t, cluster.Options{
		Hosts: []string{"kvm-a", "kvm-b"}, After: func(_ *cluster.Daemon, pause time.Duration) <-chan time.Time {
			if pause == 50*time.Millisecond {
				return nil
			}
			return time.After(pause)
		},
	})
	a, b := c.Hosts["kvm-a"], c.Hosts["kvm-b"]
	a.StartDaemon()
	b.StartDaemon()
	cluster.AddVolumes(t, c, "vm1")
	cluster.Define(t, a, "vm1", 1, cluster.Disk{Path: "vm1"})
	cluster.Define(t, b, "vm1", 1, cluster.Disk{Path: "vm1"})
	require.NoError(t, a.Virt.Start(ctx, "vm1"))
	require.NoError(t, fakevirt.Migrate(ctx, a.Virt, b.Virt, "vm1", fakevirt.MigrateOptions{Step: func(s fakevirt.Step) error {
		if s == fakevirt.StepSwitched {
			b.Engine().Kick() // what libvirt writes there
		}
		return nil
	}}))
	assert.Eventually(t, func() bool { return b.Mode("vm1") == "ex" }, cluster.Patience, 10*time.Millisecond)
}

// refuse gives a migration an error at a step.
func failAt(at fakevirt.Step, err error) func(fakevirt.Step) error {
	return func(s fakevirt.Step) error {
		if s == at {
			return err
		}
		return nil
	}
}

// Whatever fails before the switch, the source ends with EX and the
// destination with nothing.
func TestMigrationThatFailsBeforeTheSwitchoverLeavesTheLockOnTheSource(t *testing.T) {
	suite.Ordinary(t)
	for _, step := range fakevirt.Steps() {
		if step == fakevirt.StepSwitched {
			break
		}
		t.Run(string(step), func(t *testing.T) {
			t.Parallel()
			_, a, b := two(t)
			err := fakevirt.Migrate(ctx, a.Virt, b.Virt, "vm1", fakevirt.MigrateOptions{Step: failAt(step, fakevirt.ErrAborted)})
			require.Error(t, err)
			b.Engine().Kick()
			a.Engine().Kick()
			cluster.AwaitMode(t, b, "un")
			cluster.AwaitMode(t, a, "ex")
		})
	}
}

func TestMigrationOfAVolumeThatCannotBeSharedIsRefused(t *testing.T) {
	suite.Ordinary(t)
	c := cluster.New(t, "kvm-a", "kvm-b")
	a, b := c.Hosts["kvm-a"], c.Hosts["kvm-b"]
	_, err := c.SAN.AddLV("vg_san", san.LVSpec{Name: "vm1", Type: "raid1"})
	require.NoError(t, err)
	cluster.Define(t, a, "vm1", 1, cluster.Disk{Path: "vm1"})
	require.NoError(t, a.Virt.Start(ctx, "vm1"))
	err = fakevirt.Migrate(ctx, a.Virt, b.Virt, "vm1", fakevirt.MigrateOptions{})
	require.Error(t, err)
	assert.Contains(t, err.Error(), "virtlvm: cannot migrate vm1: kvm-a holds its volumes and did not share them: "+
		"vg_san/vm1 is of type raid1, which LVM cannot share between two hosts")
	cluster.AwaitMode(t, b, "un")
	cluster.AwaitMode(t, a, "ex")
}

// The daemon of either side dies at every step and comes back.
func TestMigrationWhileADaemonDiesAtEachStep(t *testing.T) {
	suite.Ordinary(t)
	for _, step := range fakevirt.Steps() {
		for _, victim := range []string{"kvm-a", "kvm-b"} {
			t.Run(fmt.Sprintf("%s %s", step, victim), func(t *testing.T) {
				t.Parallel()
				c, a, b := two(t)
				check := neverTwice(t, a, b)
				err := fakevirt.Migrate(ctx, a.Virt, b.Virt, "vm1", fakevirt.MigrateOptions{Step: func(s fakevirt.Step) error {
					if s == step {
						c.Hosts[victim].StopDaemon()
						c.Hosts[victim].StartDaemon()
					}
					return check(s)
				}})
				if err != nil { // refused, then: as if nothing had been asked
					cluster.AwaitMode(t, b, "un")
					cluster.AwaitMode(t, a, "ex")
					return
				}
				cluster.AwaitMode(t, a, "un")
				cluster.AwaitMode(t, b, "ex")
			})
		}
	}
}

// The relay is cut between any two steps: refused before memory moves; after that both
// ends finish by themselves.
func TestMigrationWhoseRelayIsCutAtEachStep(t *testing.T) {
	suite.Ordinary(t)
	for _, step := range fakevirt.Steps() {
		t.Run(string(step), func(t *testing.T) {
			t.Parallel()
			c, a, b := two(t)
			var mu sync.Mutex
			cut := false
			c.Cut.Set(func(string, string, string) bool {
				mu.Lock()
				defer mu.Unlock()
				return cut
			})
			check := neverTwice(t, a, b)
			err := fakevirt.Migrate(ctx, a.Virt, b.Virt, "vm1", fakevirt.MigrateOptions{Step: func(s fakevirt.Step) error {
				if s == step {
					mu.Lock()
					cut = true
					mu.Unlock()
				}
				return check(s)
			}})
			if step == fakevirt.StepBegun || step == fakevirt.StepMigrateHook {
				require.Error(t, err, "the source cannot be asked")
				c.Advance(61 * time.Second)
				b.Engine().Kick()
				a.Engine().Kick()
				cluster.AwaitMode(t, b, "un")
				cluster.AwaitMode(t, a, "ex")
				return
			}
			require.NoError(t, err)
			cluster.AwaitMode(t, a, "un")
			cluster.AwaitMode(t, b, "ex")
		})
	}
}

// Until libvirt notices that takes a quarter of an hour: the source ends the migration itself.
func TestMigrationToAFailedDestinationIsEnded(t *testing.T) {
	suite.Ordinary(t)
	synctest.Test(t, func(t *testing.T) {
		c, a, b := two(t)
		err := fakevirt.Migrate(ctx, a.Virt, b.Virt, "vm1", fakevirt.MigrateOptions{Step: func(s fakevirt.Step) error {
			if s != fakevirt.StepPerforming {
				return nil
			}
			b.PowerCut()
			a.Engine().Kick()
			time.Sleep(50 * time.Millisecond)
			assert.Empty(t, aborts(t, a), "sanlock does not know yet")
			c.Advance(5 * time.Minute)
			problem(t, a, "destination host kvm-b failed during the migration of guest vm1: the migration is being aborted")
			return nil
		}})
		require.ErrorIs(t, err, fakevirt.ErrAborted)
		cluster.AwaitMode(t, a, "ex")
		assert.NotEmpty(t, aborts(t, a))
		require.Eventually(t, func() bool {
			a.Engine().Kick()
			return len(a.Engine().Status(ctx).Problems) == 0
		}, cluster.Patience, 20*time.Millisecond)
	})
}

// The request to abort the migration fails.
func TestMigrationToAFailedDestinationIsReportedIfItDoesNotEnd(t *testing.T) {
	suite.Ordinary(t)
	c, a, b := two(t)
	err := fakevirt.Migrate(ctx, a.Virt, b.Virt, "vm1", fakevirt.MigrateOptions{Step: func(s fakevirt.Step) error {
		if s != fakevirt.StepPerforming {
			return nil
		}
		a.AbortJob.Set(func(context.Context, string) error { return errors.New("libvirt does not answer") })
		b.PowerCut()
		c.Advance(5 * time.Minute)
		problem(t, a, "vm1: libvirt could not abort the migration (libvirt does not answer); run 'ssh kvm-a virsh domjobabort vm1'")
		return fakevirt.ErrHostGone
	}})
	require.Error(t, err)
	cluster.AwaitMode(t, a, "ex")
}

// aborts are the migrations that a host has told its libvirt to end.
func aborts(t *testing.T, h *cluster.Host) (all []api.Command) {
	t.Helper()
	commands, err := h.Store().Commands(ctx, api.CommandFilter{Limit: 200})
	require.NoError(t, err)
	for _, c := range commands {
		if c.Kind == "abort" {
			all = append(all, c)
		}
	}
	return all
}

// A saved guest gives its volumes up, and gets them back where it is restored; nowhere else.
func TestSaveAndRestore(t *testing.T) {
	suite.Ordinary(t)
	_, a, b := two(t)
	require.NoError(t, a.Virt.Save(ctx, "vm1"))
	cluster.AwaitMode(t, a, "un")
	var ops []string
	a.Cluster.Spy.Set(func(_ string, call fakevirt.HookCall) { ops = append(ops, call.Op) })
	require.NoError(t, a.Virt.Restore(ctx, "vm1"))
	assert.Equal(t, []string{"restore", "prepare", "start", "started"}, ops)
	assert.Equal(t, "ex", a.Mode("vm1"))
	assert.ErrorContains(t, b.Virt.Restore(ctx, "vm1"), "vg_san/vm1 is held exclusively by kvm-a")
	assert.Equal(t, "un", b.Mode("vm1"))
}

// Ten guests at once, in both directions.
func TestMigrationsInBothDirectionsAtOnce(t *testing.T) {
	suite.Ordinary(t)
	c := cluster.New(t, "kvm-a", "kvm-b")
	a, b := c.Hosts["kvm-a"], c.Hosts["kvm-b"]
	at := map[string][2]*cluster.Host{}
	for i := range 10 {
		name := fmt.Sprint("guest", i)
		cluster.AddVolumes(t, c, name)
		cluster.Define(t, a, name, i+1, cluster.Disk{Path: name})
		cluster.Define(t, b, name, i+1, cluster.Disk{Path: name})
		at[name] = [][2]*cluster.Host{{a, b}, {b, a}}[i%2]
		require.NoError(t, at[name][0].Virt.Start(ctx, name))
	}
	for range 2 {
		var all sync.WaitGroup
		for name, h := range at {
			all.Go(func() {
				assert.NoError(t, fakevirt.Migrate(ctx, h[0].Virt, h[1].Virt, name, fakevirt.MigrateOptions{}), name)
			})
		}
		all.Wait()
		for name, h := range at {
			require.Eventually(t, func() bool {
				return h[1].Mode(name) == "ex" && h[0].Mode(name) == "un"
			}, cluster.Patience, 20*time.Millisecond, name)
			at[name] = [2]*cluster.Host{h[1], h[0]}
		}
	}
}

// The operator's virsh dies between the switch and its confirmation.
func TestMigrationWhoseClientDiesAtTheSwitchover(t *testing.T) {
	suite.Ordinary(t)
	_, a, b := two(t)
	err := fakevirt.Migrate(ctx, a.Virt, b.Virt, "vm1", fakevirt.MigrateOptions{Step: failAt(fakevirt.StepSwitched, fakevirt.ErrClientGone)})
	require.ErrorIs(t, err, fakevirt.ErrClientGone)
	a.Engine().Kick()
	require.Eventually(t, func() bool {
		p := a.Engine().Status(ctx).Problems
		return len(p) == 1 && assert.ObjectsAreEqual(isHere+isIsolated+destroyIt, p[0])
	}, cluster.Patience, 10*time.Millisecond, "%v", a.Engine().Status(ctx).Problems)
	assert.Equal(t, "sh", a.Mode("vm1"), "never two writers: neither has it alone")
	assert.Equal(t, "sh", b.Mode("vm1"))
	require.NoError(t, a.Virt.Destroy(ctx, "vm1"))
	cluster.AwaitMode(t, a, "un")
	b.Engine().Kick()
	cluster.AwaitMode(t, b, "ex")
}

// libvirt on the destination ends a guest whose migration was given up, which takes a while: its job has gone
// already, and the guest never ran there.
func TestGivenUpAndNotGoneYet(t *testing.T) {
	suite.Ordinary(t)
	synctest.Test(t, func(t *testing.T) {
		_, a, b := two(t)
		isSeen(t, a)
		require.Error(t, fakevirt.Migrate(ctx, a.Virt, b.Virt, "vm1", fakevirt.MigrateOptions{Step: func(s fakevirt.Step) error {
			if s != fakevirt.StepPerformed {
				return nil
			}
			path := filepath.Join(b.Virt.RunDir(), "vm1.xml")
			status, err := os.ReadFile(path)
			require.NoError(t, err)
			given := regexp.MustCompile(`(?s)<job type='none' async='migration in'.*?(/>|</job>)`).ReplaceAll(status,
				[]byte("<job type='destroy' async='none'/>"))
			require.NotEqual(t, status, given)
			require.NoError(t, os.WriteFile(path, given, 0o600))
			for range 3 {
				b.Engine().Kick()
				time.Sleep(100 * time.Millisecond)
			}
			require.NoError(t, os.WriteFile(path, status, 0o600))
			return assert.AnError
		}}))
		h, err := b.Engine().Handoff(ctx, "vm1")
		require.NoError(t, err)
		assert.NotContains(t, fmt.Sprintf("%+v", h), "switched")
		cluster.AwaitMode(t, a, "ex")
	})
}

// libvirt on the destination could not kill the QEMU of a migration that was given up, and knows nothing of it any
// more: it has not arrived.
func TestGivenUpAndCannotBeKilled(t *testing.T) {
	suite.Ordinary(t)
	synctest.Test(t, func(t *testing.T) {
		_, a, b := two(t)
		isSeen(t, a)
		looks := func() {
			for range 3 {
				b.Engine().Kick()
				time.Sleep(100 * time.Millisecond)
			}
		}
		require.Error(t, fakevirt.Migrate(ctx, a.Virt, b.Virt, "vm1", fakevirt.MigrateOptions{Step: func(s fakevirt.Step) error {
			if s != fakevirt.StepPerformed {
				return nil
			}
			looks()
			path := filepath.Join(b.Virt.RunDir(), "vm1.xml")
			status, err := os.ReadFile(path)
			require.NoError(t, err)
			require.NoError(t, os.Remove(path))
			looks()
			require.NoError(t, os.WriteFile(path, status, 0o600))
			return assert.AnError
		}}))
		h, err := b.Engine().Handoff(ctx, "vm1")
		require.NoError(t, err)
		assert.NotContains(t, fmt.Sprintf("%+v", h), "switched")
		cluster.AwaitMode(t, a, "ex")
	})
}

// Rule 7: a reader must not slip in while a writer is lent. A host that has just joined cannot
// tell yet whether the others live: unknown is not gone.
func TestReaderDuringAMigration(t *testing.T) {
	suite.Ordinary(t)
	for name, justBooted := range map[string]bool{"": false, "just after a boot": true} {
		t.Run(name, func(t *testing.T) {
			c := cluster.New(t, "kvm-a", "kvm-b", "kvm-c")
			a, b, other := c.Hosts["kvm-a"], c.Hosts["kvm-b"], c.Hosts["kvm-c"]
			cluster.AddVolumes(t, c, "vm1")
			cluster.Define(t, a, "vm1", 1, cluster.Disk{Path: "vm1"})
			cluster.Define(t, other, "reader", 3, cluster.Disk{Path: "vm1", Extra: "<readonly/>"})
			require.NoError(t, a.Virt.Start(ctx, "vm1"))
			require.NoError(t, fakevirt.Migrate(ctx, a.Virt, b.Virt, "vm1", fakevirt.MigrateOptions{Step: func(s fakevirt.Step) error {
				if s == fakevirt.StepPerforming {
					if justBooted {
						other.PowerCut()
						other.Boot()
					}
					err := other.Virt.Start(ctx, "reader")
					require.Error(t, err)
					assert.Contains(t, err.Error(), "vg_san/vm1 is in use for writing by guest vm1")
					assert.Equal(t, "un", other.Mode("vm1"))
				}
				return nil
			}}))
			cluster.AwaitMode(t, b, "ex")
		})
	}
}

// The guest ends on the source at each place where its daemon touches the world while it lends:
// what has been taken off by then is not activated again.
func TestGuestEndsWhileItIsLent(t *testing.T) {
	suite.Ordinary(t, suite.Alone)
	for n, more := 0, true; more; n++ {
		if !t.Run(fmt.Sprint(n), func(t *testing.T) { more = guestEndsAt(t, n) }) {
			return
		}
	}
}

// guestEndsAt ends the guest at the place with a number, if there is one.
func guestEndsAt(t *testing.T, n int) bool {
	c, a, b := two(t)
	cluster.AwaitSettled(t, a)
	var met atomic.Int32
	var lent atomic.Bool
	ended := make(chan error, 1)
	c.At.Set(func(_ context.Context, d *cluster.Daemon, p cluster.Point) {
		if d.Host != a || lent.Load() {
			return
		}
		lent.CompareAndSwap(false, p == (cluster.Point{Kind: "answer", What: "/v1/peer/lend"}))
		if met.Add(1) != int32(n)+1 {
			return
		}
		over := make(chan struct{})
		go func() {
			defer close(over)
			ended <- a.Virt.Destroy(ctx, "vm1")
		}()
		select { // its hooks may have to wait for what is going on here
		case <-over:
		case <-time.After(50 * time.Millisecond):
		}
	})
	err := fakevirt.Migrate(ctx, a.Virt, b.Virt, "vm1", fakevirt.MigrateOptions{})
	if int(met.Load()) <= n {
		require.NoError(t, err)
		require.Greater(t, n, 10, "it was lent without a look, a command or a line in the journal?")
		return false
	}
	require.Error(t, err)
	require.NoError(t, <-ended)
	cluster.AwaitMode(t, a, "un")
	cluster.AwaitMode(t, b, "un")
	require.NoError(t, b.Virt.Start(ctx, "vm1"))
	return true
}

func TestLendRefusesWithoutAMigration(t *testing.T) {
	suite.Ordinary(t)
	_, a, _ := two(t)
	answer, err := a.Engine().Share(ctx, "kvm-b", api.LendRequest{UUID: cluster.UUID(1), Guest: "vm1"})
	require.NoError(t, err)
	assert.False(t, answer.Migrating, "no job, no lending: a stranger's word is not enough")
	assert.Equal(t, "ex", a.Mode("vm1"))
	answer, err = a.Engine().Share(ctx, "kvm-b", api.LendRequest{UUID: cluster.UUID(9)})
	require.NoError(t, err)
	assert.False(t, answer.Migrating)
}

// The connection between the libvirtds breaks between the switch and its confirmation: libvirt
// lets the guest run on both hosts. With leftover = "report", nobody gets it alone, and both hosts say so.
func TestGuestRunsTwice(t *testing.T) {
	suite.Ordinary(t)
	synctest.Test(t, func(t *testing.T) {
		c, a, b := twoWithoutGate(t)
		a.ReportLeftover.Store(true)
		err := fakevirt.Migrate(ctx, a.Virt, b.Virt, "vm1", fakevirt.MigrateOptions{Step: failAt(fakevirt.StepSwitched, fakevirt.ErrReplyLost)})
		require.Error(t, err)
		alarm := func(h *cluster.Host, other string) bool {
			h.Engine().Kick()
			s := h.Engine().Status(ctx)
			return len(s.Problems) == 1 &&
				strings.HasPrefix(s.Problems[0], "ALARM: guest vm1 is running on both "+s.Host+" and "+other+", and both write to its volumes; run") &&
				len(s.Pending) == 1 && s.Pending[0].Reason == "held shared by "+other+"; the exclusive lock will be acquired when that host releases it"
		}
		require.Eventually(t, func() bool { return alarm(a, "kvm-b") && alarm(b, "kvm-a") }, time.Minute, 20*time.Millisecond,
			"%v %v", a.Engine().Status(ctx), b.Engine().Status(ctx))
		for range 20 {
			a.Engine().Kick()
			b.Engine().Kick()
			assert.Equal(t, "sh sh", a.Mode("vm1")+" "+b.Mode("vm1"), "nobody has it alone")
			time.Sleep(10 * time.Millisecond)
		}
		g, err := b.Engine().ListGuests(ctx)
		require.NoError(t, err)
		require.Len(t, g, 1)

		// It is seen anew after a restart, and when the other host cannot be asked it is not forgotten.
		a.StopDaemon()
		a.StartDaemon()
		require.Eventually(t, func() bool { return alarm(a, "kvm-b") }, time.Minute, 20*time.Millisecond)
		c.Cut.Set(func(string, string, string) bool { return true })
		c.Advance(61 * time.Second)
		require.Eventually(t, func() bool {
			a.Engine().Kick()
			p := a.Engine().Status(ctx).Problems
			return len(p) == 1 &&
				p[0] == "cannot determine whether guest vm1 is also running on kvm-b, which shares its volumes: cannot reach kvm-b: no answer"
		}, time.Minute, 20*time.Millisecond, "%v", a.Engine().Status(ctx).Problems)
		c.Cut.Set(nil)
		require.Eventually(t, func() bool { return alarm(a, "kvm-b") }, time.Minute, 20*time.Millisecond)
		c.Advance(-time.Hour) // the clock is set back
		for range 5 {
			a.Engine().Kick()
			time.Sleep(100 * time.Millisecond)
		}
		assert.Len(t, a.Engine().Status(ctx).Problems, 1)
		c.Advance(time.Hour)

		require.NoError(t, b.Virt.Destroy(ctx, "vm1"))
		cluster.AwaitMode(t, b, "un")
		cluster.AwaitMode(t, a, "ex")
		for _, h := range []*cluster.Host{a, b} {
			require.Eventually(t, func() bool {
				h.Engine().Kick()
				return len(h.Engine().Status(ctx).Problems) == 0
			}, time.Minute, 20*time.Millisecond, "%v", h.Engine().Status(ctx).Problems)
		}
	})
}

// With many volumes the leases of the newest lie beyond what a host has of the volume with the leases, until it takes
// the lock of one of them.
func TestMigrateToWhereTheLeaseIsNotSeen(t *testing.T) {
	suite.Ordinary(t)
	for name, unseen := range map[string]san.Fault{
		"alone": {Kind: san.FaultExit, ExitCode: 1, Stderr: "Cannot find sector_size and align_size, set with -A and -Z.\n"},
		// Leases that lie together are read at once, up to the end.
		"behind others": {Kind: san.FaultGarbage, Stdout: "  offset  lockspace  resource  timestamp  own  gen lver\n"},
	} {
		t.Run(name, func(t *testing.T) {
			c, a, b := two(t)
			unseen.Host, unseen.Tool, unseen.Match = "kvm-b", "sanlock", "dump"
			id := cluster.AddFault(t, c, unseen)
			require.NoError(t, fakevirt.Migrate(ctx, a.Virt, b.Virt, "vm1", fakevirt.MigrateOptions{Step: func(s fakevirt.Step) error {
				if s == fakevirt.StepPerforming { // `migrate` has taken the lock
					return c.SAN.ClearFaults(id)
				}
				return nil
			}}))
			cluster.AwaitMode(t, a, "un")
			cluster.AwaitMode(t, b, "ex")
		})
	}
}
