package random

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command/all"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/test/admin"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

var cutVariants = flag.Int("cuts.variants", 0, "run TestPowerCuts at every point, with this many variants of each command")

// TestHostileDay runs commands at once, with cancellations and power cuts, and then others beside a silent host.
func TestHostileDay(t *testing.T) {
	suite.Ordinary(t)
	tally := admin.Tally{}
	sequences := sequenceCount()
	for seed := *adminSeed; seed < *adminSeed+sequences; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			runDay(t, seed, func(sim *rig.AdminSim, site admin.Site) error { return admin.HostileDay(sim, site, seed, tally) })
		})
		t.Run(fmt.Sprint("silent,seed=", seed), func(t *testing.T) {
			runDay(t, seed, func(sim *rig.AdminSim, site admin.Site) error { return admin.SilentDay(sim, site, seed, tally) })
		})
	}
	t.Logf("\n%s", tally)
	if sequences > 5 && tally[admin.PowerCuts].Tried > 0 { // -run can select the silent days alone
		assert.NotZero(t, tally[admin.Restarts].Succeeded, "no guest was restarted automatically")
	}
}

// With this seed, the silent host applies the notice of a deletion while the command still holds the record.
func TestRecordIsRemovedAfterAnEarlyNotice(t *testing.T) {
	suite.Ordinary(t)
	const seed = 1200932
	runDay(t, seed, func(sim *rig.AdminSim, site admin.Site) error { return admin.SilentDay(sim, site, seed, admin.Tally{}) })
}

// With this seed, a host loses power just after a guest's stop, before the other host has that entry.
func TestCrashIsWithdrawnIfItsHostReturnsWithAStop(t *testing.T) {
	suite.Ordinary(t)
	const seed = 1211410
	runDay(t, seed, func(sim *rig.AdminSim, site admin.Site) error {
		return admin.HostileDay(sim, site, seed, admin.Tally{})
	})
}

func runDay(t *testing.T, seed uint64, day func(*rig.AdminSim, admin.Site) error) {
	story, err := onSimulatedHosts(t, seed, func(sim *rig.AdminSim, site admin.Site) error {
		sim.ReportsBoots = true
		if err := day(sim, site); err != nil {
			return err
		}
		return checkLog(sim, site)
	})
	if err != nil {
		t.Fatalf("%s\nreplay: make hostile SEED=%d SEQUENCES=1\nviolation: %v", story, seed, err)
	}
	if *rig.ShowStory {
		t.Log(story)
	}
}

// checkLog verifies that each host has each start, stop and crash of the day exactly once.
func checkLog(sim *rig.AdminSim, site admin.Site) error {
	sim.Wait(2 * time.Minute) // a host that has returned reports the guests that it has lost
	for _, host := range site.Hosts {
		if sim.Cluster.Hosts[host].Daemon() == nil {
			continue
		}
		var log api.Log
		if err := sim.Request(host, api.RouteLog, nil, &log); err != nil {
			return err
		}
		if differences := sim.Cluster.CompareLives(log.Entries); differences != nil {
			return fmt.Errorf("the log of %s is wrong: %s", host, strings.Join(differences, "\n"))
		}
	}
	return nil
}

// TestPowerCuts cuts the power during each command type. It fails if a type is always refused. By default, it tests one
// crash point per type. With -sweeps.sample, it tests only every fourth type.
func TestPowerCuts(t *testing.T) {
	suite.Sweep(t)
	for n, kind := range cluster.SortedKeys(all.All(deps.Deps{})) {
		if suite.Sampled() && n%4 != 0 {
			continue
		}
		t.Run(kind, func(t *testing.T) {
			if kind == api.KindHostRemove {
				t.Skip("it needs a host that is down; see TestHostRemoveCrashes")
			}
			t.Parallel()
			var counts []int // variants with equally many points are most likely the same
			for seed := uint64(1); seed <= 30 && len(counts) < max(1, *cutVariants) && (len(counts) == 0 || seed < 4*uint64(*cutVariants)); seed++ {
				whole := cutPowerAt(t, kind, seed, 0)
				if len(whole.Commands) == 0 || whole.Commands[0].Outcome == "" || slices.Contains(counts, whole.Points) {
					continue
				}
				counts = append(counts, whole.Points)
				for point := 1; point <= whole.Points; point++ {
					if *cutVariants > 0 || point == (2*whole.Points+2)/3 {
						t.Run(fmt.Sprintf("seed=%d,point=%d", seed, point), func(t *testing.T) { cutPowerAt(t, kind, seed, point) })
					}
				}
			}
			t.Logf("points: %v", counts)
			require.NotEmpty(t, counts, "the command never succeeds")
		})
	}
}

func cutPowerAt(t *testing.T, kind string, seed uint64, point int) (result admin.Aftermath) {
	t.Helper()
	story, err := onSimulatedHosts(t, seed, func(sim *rig.AdminSim, site admin.Site) (err error) {
		result, err = admin.PowerCut(sim, site, kind, seed, point)
		return err
	})
	if err != nil {
		t.Fatalf("%s\nviolation: %v", story, err)
	}
	return result
}
