package commands

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/model"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

// programsOf counts the programs that kvm-a runs during some work, by name.
func (s shell) programsOf(work func()) map[string]int {
	s.sim.A.Programs.Take()
	work()
	return s.sim.A.Programs.Take()
}

// typeOnly is ok without the observation, which runs programs itself.
func (s shell) typeOnly(line string) {
	s.Helper()
	output, exitCode := s.sim.Type("kvm-a", strings.Fields(line)...)
	require.Zero(s, exitCode, "%s: %s", line, output)
}

// createStopped creates the guests many1 to manyN, and lets each LVM program take a while, so that commands meet.
func (s shell) createStopped(n int) {
	for i := range n {
		s.ok(fmt.Sprintf("guest create many%d --image vg_san/base --linked --memory 48M --network none --tag many", i+1))
	}
	for _, tool := range []string{"lvs", "lvchange", "lvremove"} {
		_, err := s.sim.Cluster.SAN.AddFault(san.Fault{Kind: san.FaultHang, Tool: tool, For: 50 * time.Millisecond, After: true})
		require.NoError(s, err)
	}
}

func TestDisplaysNeedNoLock(t *testing.T) {
	suite.Ordinary(t)
	inShell(t, func(s shell) {
		s.ok("snapshot create web1 one")
		require.NoError(s, s.sim.Cluster.Hosts["kvm-b"].LVM.HoldVGLock("vg_san", "ex", "lvremove"))
		for line, want := range map[string]string{
			"guest show web1": "one", "list": "web1", "volume list": "vg_san/base", "volume list vg_san": "vg_san/base",
			"snapshot list web1": "one", "lock list": "web1",
		} {
			began := time.Now()
			output, exitCode := s.sim.Type("kvm-a", strings.Fields(line)...)
			assert.Zero(s, exitCode, output)
			assert.Contains(s, output, want, line)
			assert.Less(s, time.Since(began), time.Second, line) // in simulated time
		}
		require.NoError(s, s.sim.Cluster.Hosts["kvm-b"].LVM.ReleaseVGLock("vg_san"))
	})
}

func TestDisplayReadsEachFactOnce(t *testing.T) {
	suite.Ordinary(t)
	inShell(t, func(s shell) {
		for _, line := range []string{"guest show web1", "list"} {
			ran := s.programsOf(func() { s.typeOnly(line) })
			assert.Zero(s, ran["lvs"]+ran["vgs"], "%s runs %v", line, ran)
			assert.LessOrEqual(s, ran["lvmlockctl"], 1, "%s runs %v", line, ran)
			assert.LessOrEqual(s, ran["dmsetup"], 1, "%s runs %v", line, ran)
		}
		require.NoError(s, s.sim.Run("kvm-b", "", "lvcreate", "-y", "-aey", "-L", "4M", "-n", "fresh", "vg_san"))
		assert.Contains(s, s.ok("volume list"), "vg_san/fresh", "the next display reads again")
	})
}

func TestManyGuestsShareTheirPrograms(t *testing.T) {
	suite.Ordinary(t)
	const guests = 12
	// Without sharing, each guest takes an lvremove for each of its volumes.
	for line, left := range map[string]int{"guest delete --tag many --yes": 3, "guest unregister --all": 2 + guests} {
		// How many commands meet depends on the scheduler, so one of several attempts suffices.
		shared := false
		for attempt := 0; attempt < 5 && !shared; attempt++ {
			inShell(t, func(s shell) {
				s.createStopped(guests)
				ran := s.programsOf(func() { s.typeOnly(line) })
				s.Logf("%s runs %v", line, ran)
				assert.Len(s, s.sim.Volumes(), left, line)
				shared = ran["lvs"] < guests && ran["lvremove"] < 2*guests
			})
		}
		assert.True(t, shared, line)
	}
}

func TestSimultaneousCreationsDoNotCompete(t *testing.T) {
	suite.Ordinary(t)
	const guests = 6
	inShell(t, func(s shell) {
		s.createStopped(0)
		var changes atomic.Int32
		s.sim.Cluster.At.Set(func(_ context.Context, _ *cluster.Daemon, p cluster.Point) {
			if p.Kind == "change" && p.After && strings.Contains(p.What, model.RecordLV(model.ClusterRecord)) {
				changes.Add(1)
			}
		})
		defer s.sim.Cluster.At.Set(nil)

		createAll := func(prefix string) {
			var all sync.WaitGroup
			for i := range guests {
				all.Go(func() {
					s.typeOnly(fmt.Sprintf("guest create %s%d --image vg_san/base --linked --memory 48M --network none", prefix, i))
				})
			}
			all.Wait()
		}
		createAll("many")
		assert.Zero(s, changes.Load(), "their claims need no lock")

		s.sim.Cluster.Hosts["kvm-b"].Release.Set(cluster.PreviousRelease)
		createAll("more")
		assert.EqualValues(s, 2*guests, changes.Load(), "each creates and removes the record of the cluster once")
	})
}

func TestDeletionsOfOneBatchEndSeparately(t *testing.T) {
	suite.Ordinary(t)
	inShell(t, func(s shell) {
		s.createStopped(8)
		s.ok("volume create vg_san/shared --size 4M")
		s.ok("guest attach many3 vg_san/shared --read-only --format raw")
		s.ok("guest attach many5 vg_san/shared --read-only --format raw")
		s.ok("guest set many5 --protect")
		_, err := s.sim.Cluster.SAN.AddFault(san.Fault{Kind: san.FaultExit, Tool: "lvchange", Match: "-aey", Volume: "vg_san/many7-vda"})
		require.NoError(s, err)

		assert.Contains(s, s.refused("guest delete --tag many --yes"), "failed for 2 of 8 guests: many5 many7")
		assert.ElementsMatch(s, []string{"vg_san/base", "vg_san/web1-vda", "vg_san/shared", "vg_san/many5-vda", "vg_san/many7-vda"},
			s.volumes())
	})
}

func TestFailedRemovalSparesTheRestOfItsBatch(t *testing.T) {
	suite.Ordinary(t)
	inShell(t, func(s shell) {
		s.createStopped(8)
		for _, volume := range []string{"vg_san/many3-vda", "vg_san/many6-vda"} {
			fault := san.Fault{Kind: san.FaultExit, Tool: "lvremove", Volume: volume, Stderr: "  Logical volume " + volume + " in use."}
			_, err := s.sim.Cluster.SAN.AddFault(fault)
			require.NoError(s, err)
		}
		output, _ := s.sim.Type("kvm-a", "guest", "delete", "--tag", "many", "--yes")
		assert.Contains(s, output, "failed for 2 of 8 guests: many3 many6")
	})
}

func TestUnusableVGFailsOnlyItsOwnDeletions(t *testing.T) {
	suite.Ordinary(t)
	inShell(t, func(s shell) {
		s.createStopped(8)
		for _, guest := range []string{"many3", "many6"} {
			s.ok("guest attach " + guest + " --size 4M --vg vg_two")
			s.ok("volume deactivate " + guest + ":vdb") // its lock is retained
		}
		require.NoError(s, s.sim.Run("kvm-a", "", "vgchange", "--lockstop", "vg_two"))
		output, _ := s.sim.Type("kvm-a", "guest", "delete", "--tag", "many", "--plan")
		assert.Contains(s, output, "2 of 8 guests: many3 many6")
	})
}

// The periodic checks of a host with protected guests; see docs/performance.md.
func TestProgramsOfAnIdleHost(t *testing.T) {
	suite.Ordinary(t)
	inShell(t, func(s shell) {
		const minutes, budget = 10, 30
		s.ok("ha enable web1")
		time.Sleep(15 * time.Minute) // after a boot, hosts look for late storage
		total := 0
		ran := s.programsOf(func() { time.Sleep(minutes * time.Minute) })
		for _, n := range ran {
			total += n
		}
		s.Logf("%d minutes: %v", minutes, ran)
		assert.LessOrEqual(s, total, minutes*budget)
		assert.LessOrEqual(s, ran["lvs"]+ran["vgs"], 1, "each takes the leases of the VGs")
	})
}
