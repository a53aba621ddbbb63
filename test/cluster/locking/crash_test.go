package locking

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/test/cluster"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
	"virtlvm/test/san"
)

// crashRow is something that happens while a daemon is killed, at each point of it in turn.
type crashRow struct {
	name    string
	victims []string
	// begin makes volumes and guests and brings them to where the row starts.
	begin func(t *testing.T, c *cluster.Cluster)
	// act is what happens; nothing of it may hang.
	act func(c *cluster.Cluster) error
	// end says what must be so once all has settled; err is act's.
	end func(t *testing.T, c *cluster.Cluster, err error)
}

const vm1 = "vm1"

// vm1Runs makes the guest of the rows, with one volume, running on kvm-a.
func vm1Runs(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	vm1Defined(t, c)
	require.NoError(t, c.Hosts["kvm-a"].Virt.Start(ctx, vm1))
}

func vm1Defined(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	cluster.AddVolumes(t, c, vm1)
	xml := cluster.XML(vm1, cluster.UUID(1), cluster.Disk{Path: vm1})
	for _, h := range c.Hosts {
		_, err := h.Virt.Define(ctx, xml)
		require.NoError(t, err)
	}
	c.Watch(cluster.Guest{Name: vm1, UUID: cluster.UUID(1), Needs: map[string]string{"vg_san/vm1": "ex"}})
}

func moves(o fakevirt.MigrateOptions) func(*cluster.Cluster) error {
	return func(c *cluster.Cluster) error {
		o := o
		fail := o.Step
		o.Step = func(s fakevirt.Step) error {
			if bad := c.Unsafe(nobody); bad != "" {
				c.T.Errorf("%s: %s", s, bad)
			}
			time.Sleep(10 * time.Millisecond) // let others see it
			if fail != nil {
				return fail(s)
			}
			return nil
		}
		return fakevirt.Migrate(ctx, c.Hosts["kvm-a"].Virt, c.Hosts["kvm-b"].Virt, vm1, o)
	}
}

func nobody(cluster.QEMU, cluster.QEMU) bool { return false }

// RunsOn lists the hosts where vm1 has a QEMU.
func runsOn(c *cluster.Cluster) (hosts []string) {
	for _, q := range c.Alive() {
		hosts = append(hosts, q.Host.Name)
	}
	return hosts
}

// moved is the end of a migration that goes on over the end of a daemon.
func moved(t *testing.T, c *cluster.Cluster, err error) {
	t.Helper()
	require.NoError(t, err)
	assert.Equal(t, []string{"kvm-b"}, runsOn(c))
}

func crashRows() []crashRow {
	both := []string{"kvm-a", "kvm-b"}
	stays := func(t *testing.T, c *cluster.Cluster, err error) {
		t.Helper()
		require.NoError(t, err)
		assert.Equal(t, []string{"kvm-a"}, runsOn(c))
	}
	notMoved := func(t *testing.T, c *cluster.Cluster, err error) {
		t.Helper()
		require.Error(t, err)
		stays(t, c, nil)
	}
	return []crashRow{
		{"start", both[:1], vm1Defined, func(c *cluster.Cluster) error {
			return c.Hosts["kvm-a"].Virt.Start(ctx, vm1)
		}, func(t *testing.T, c *cluster.Cluster, err error) {
			require.NoError(t, err)
			assert.Equal(t, []string{"kvm-a"}, runsOn(c))
		}},
		{"stop", both[:1], vm1Runs, func(c *cluster.Cluster) error {
			return c.Hosts["kvm-a"].Virt.Destroy(ctx, vm1)
		}, func(t *testing.T, c *cluster.Cluster, err error) {
			require.NoError(t, err, "a stop is never refused")
			require.NoError(t, c.Hosts["kvm-b"].Virt.Start(ctx, vm1), "and then it is free")
		}},
		{"a", both, vm1Runs, moves(fakevirt.MigrateOptions{}), moved},
		{"b", both, func(t *testing.T, c *cluster.Cluster) {
			_, err := c.SAN.AddLV("vg_san", san.LVSpec{Name: vm1, Type: "raid1"})
			require.NoError(t, err)
			cluster.Define(t, c.Hosts["kvm-a"], vm1, 1, cluster.Disk{Path: vm1})
			c.Watch(cluster.Guest{Name: vm1, UUID: cluster.UUID(1), Needs: map[string]string{"vg_san/vm1": "ex"}})
			require.NoError(t, c.Hosts["kvm-a"].Virt.Start(ctx, vm1))
		}, moves(fakevirt.MigrateOptions{}), notMoved},
		{
			"b2", both, vm1Runs, moves(fakevirt.MigrateOptions{Step: failAt(fakevirt.StepMigrateHook, fmt.Errorf("domain is already active"))}),
			notMoved,
		},
		{"c", both, vm1Runs, moves(fakevirt.MigrateOptions{Step: failAt(fakevirt.StepStartHook, fmt.Errorf("QEMU does not start"))}), notMoved},
		{"d", both, vm1Runs, moves(fakevirt.MigrateOptions{Step: failAt(fakevirt.StepPerforming, fakevirt.ErrAborted)}), notMoved},
		{"f", both, vm1Runs, linkDown, moved},
		{"g", both[:1], vm1Runs, destinationDies, notMoved},
		{"h", both[1:], vm1Runs, sourceDies(fakevirt.StepSwitched), moved},
		{"i", both, vm1Runs, thereAndBack, stays},
		{"j", both, vm1Runs, moves(fakevirt.MigrateOptions{PostCopy: true}), moved},
		{"k", both, manyVolumes, moves(fakevirt.MigrateOptions{}), moved},
		{"l", both, vm1Runs, hooksTwice, moved},
		{"m", both, vm1Runs, libvirtdsRestart, notMoved},
		{"n", both, vm1Runs, leavesOneOver, moved},
		{"o", both[1:], vm1Runs, sourceDies(fakevirt.StepPerforming), moved},
		{"p", both, vm1Runs, postCopyFails, stays},
	}
}

// manyVolumes has a chain, a shareable disk, two volume groups.
func manyVolumes(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	require.NoError(t, c.SAN.AddVG(san.VGSpec{Name: "vg_two"}))
	cluster.AddVolumes(t, c, vm1, "base", "quorum")
	_, err := c.SAN.AddLV("vg_two", san.LVSpec{Name: "data"})
	require.NoError(t, err)
	cluster.MakeOverlay(t, c, vm1, "/dev/vg_san/base", "qcow2")
	cluster.MakeOverlay(t, c, "base", "", "")
	xml := cluster.XML(vm1, cluster.UUID(1), cluster.Disk{Path: vm1, Format: "qcow2"}, cluster.Disk{Path: "quorum", Extra: "<shareable/>"},
		cluster.Disk{Path: "/dev/vg_two/data"})
	_, err = c.Hosts["kvm-a"].Virt.Define(ctx, xml)
	require.NoError(t, err)
	c.Watch(cluster.Guest{Name: vm1, UUID: cluster.UUID(1), Needs: map[string]string{
		"vg_san/vm1": "ex", "vg_san/base": "sh", "vg_san/quorum": "sh", "vg_two/data": "ex",
	}})
	require.NoError(t, c.Hosts["kvm-a"].Virt.Start(ctx, vm1))
}

// crash runs a row and kills the victim's daemon at the point that at chooses; n counts the
// points from 1. It returns the points that the victim came to, the last being the one
// where it died.
func (r crashRow) crash(t *testing.T, victim string, at func(n int, p cluster.Point) bool) (met []cluster.Point, died bool) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := cluster.NewWith(t, cluster.Options{
			Hosts: []string{"kvm-a", "kvm-b"}, Memory: true, Timeout: 20 * time.Second, Patience: time.Minute,
		})
		c.Options.Changed = func(host string, _ fakevirt.Change) { // what internal/libvirt/running watches
			if d := c.Hosts[host].Daemon(); d != nil {
				d.Engine.Kick()
			}
		}
		for _, h := range c.Hosts {
			h.StartDaemon()
		}
		r.begin(t, c)
		c.PollUnsettled(time.Minute)
		require.Empty(t, c.Unsettled(ctx))

		var mu sync.Mutex
		over := false
		c.At.Set(func(_ context.Context, d *cluster.Daemon, p cluster.Point) {
			mu.Lock()
			defer mu.Unlock()
			if bad := c.Unsafe(nobody); bad != "" {
				t.Errorf("%s: %s", p, bad)
			}
			if d.Host.Name != victim || p.Kind == "look" || died || over {
				return
			}
			met = append(met, p)
			if died = at(len(met), p); !died {
				return
			}
			d.Kill()
			go func() {
				time.Sleep(time.Second) // RestartSec of the unit
				d.Host.Launch()
			}()
		})
		err := r.act(c)
		time.Sleep(2 * time.Second) // it has been started again
		c.PollUnsettled(5 * time.Minute)
		mu.Lock()
		over = true
		mu.Unlock()
		time.Sleep(2 * time.Second) // it may have died just now, and a host without one counts as settled
		c.PollUnsettled(5 * time.Minute)
		assert.Empty(t, c.Unsettled(ctx))
		r.end(t, c, err)
		if t.Failed() && died {
			t.Logf("%s, the daemon of %s killed at point %d: %s", r.name, victim, len(met), met[len(met)-1])
		}
	})
	return met, died
}

// TestCrashAtEveryLine kills the daemon of either side before and after each write of the
// journal, each LVM command, each call of the other host and each answer. The points are
// not listed here: they are those of a run that nothing disturbs. A sample is every 15th.
func TestCrashAtEveryLine(t *testing.T) {
	suite.Sweep(t)
	for _, row := range crashRows() {
		for _, victim := range row.victims {
			t.Run(row.name+" "+victim, func(t *testing.T) {
				t.Parallel()
				undisturbed, _ := row.crash(t, victim, func(int, cluster.Point) bool { return false })
				require.NotEmpty(t, undisturbed)
				left := map[string]bool{}
				for _, p := range undisturbed {
					left[p.String()] = true
				}
				kill := func(at func(int, cluster.Point) bool) bool {
					met, died := row.crash(t, victim, at)
					if died {
						delete(left, met[len(met)-1].String())
					}
					return died
				}
				stride := 1
				if suite.Sampled() {
					stride = 15
				}
				count := 0
				for n := 1; !t.Failed() && kill(func(m int, _ cluster.Point) bool { return m == n }); n += stride {
					count++
				}
				if suite.Sampled() {
					return
				}
				// Two runs are not quite the same: what they came to at other places.
				for range 3 {
					for _, what := range cluster.SortedKeys(left) {
						if t.Failed() {
							return
						}
						kill(func(_ int, p cluster.Point) bool { return p.String() == what })
					}
				}
				assert.Empty(t, left, "never killed there")
				t.Logf("killed at %d points", count)
			})
		}
	}
}
