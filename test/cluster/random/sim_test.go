package random

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
)

var listingSource = flag.String("sim.listing", "", "the source of all listings, direct or lvs; by default, each schedule draws one")

// TestSim runs random schedules; see sim. rapid prints how to run one again that fails.
func TestSim(t *testing.T) {
	suite.Ordinary(t)
	suite.SkipWithRace(t) // TestSimReplays runs some schedules with it
	for _, size := range []struct {
		name        string
		least, most int
	}{{"two hosts", 2, 2}, {"more hosts", 3, 5}} {
		t.Run(size.name, func(t *testing.T) {
			t.Parallel()
			s := newSchedule()
			rapid.Check(t, func(rt *rapid.T) {
				s := s
				s.hosts = rapid.IntRange(size.least, size.most).Draw(rt, "hosts")
				bad, story := s.run(rt, func(do func(cluster.TB)) {
					rapid.SyncTest(rt, func(rt *rapid.T) { do(rt) })
				}, drawn(rt))
				s.count("schedules")
				if *rig.ShowStory {
					fmt.Println(story())
				}
				if bad != "" {
					rt.Fatalf("%s\n\n%s\n%s", bad, story(), bad)
				}
			})
			t.Logf("%v", s.tally.n)
			// rapid is content with fewer where the time is short.
			want, err := strconv.Atoi(flag.Lookup("rapid.checks").Value.String())
			require.NoError(t, err)
			if testing.Short() {
				want /= 5
			}
			assert.GreaterOrEqual(t, s.tally.n["schedules"], want, "schedules; give it more -timeout")
			assert.GreaterOrEqual(t, s.tally.n["connection lost"], want/50, "migrations that lose their connection at the switchover")
			assert.GreaterOrEqual(t, s.tally.n["virsh migrate"], want/4, "migrations that end well in the midst of it all")
		})
	}
}

// schedule is how a simulation is made.
type schedule struct {
	hosts   int
	claims  bool // always
	ungated bool // at least one host has no gate
	tally   *tally
	docs    *fakevirt.Documents // of all schedules
}

func newSchedule() schedule {
	return schedule{tally: &tally{n: map[string]int{}}, docs: fakevirt.NewDocuments()}
}

func (c schedule) count(what string) {
	c.tally.mu.Lock()
	defer c.tally.mu.Unlock()
	c.tally.n[what]++
}

// run makes the simulation in a bubble as the dice say, and tells what was wrong, "" for
// nothing, and, where it is asked, what has happened.
func (c schedule) run(t cluster.TB, bubble func(func(cluster.TB)), dice dice) (bad string, story func() string) {
	t.Helper()
	may := func(what string) bool { return dice(2, what) == 1 }
	o := swarm{
		crash: may("crash"), hostDeath: may("host death"), net: may("net"), hand: may("hand"), tools: may("tools"),
		hints: may("hints"), postCopy: may("post-copy"), claims: c.claims || may("claims"), isolate: may("isolate"), skew: may("skew"),
		plug: may("plug"),
	}
	o.lvs = dice(4, "listing") == 3 // drawn in any case, so that a seed gives the same schedule with each source
	if *listingSource != "" {
		require.Contains(t, []string{"direct", "lvs"}, *listingSource, "-sim.listing")
		o.lvs = *listingSource == "lvs"
	}
	ungated := 0 // has a zero bit for each such host
	if c.ungated {
		ungated = dice(1<<c.hosts-1, "hosts with the gate")
	}
	steps := 20 + dice(100, "steps")
	bubble(func(t cluster.TB) {
		var names []string
		for i := range c.hosts {
			names = append(names, fmt.Sprintf("kvm-%c", 'a'+i))
		}
		for i, name := range names {
			if c.ungated && ungated>>i&1 == 0 {
				o.ungated = append(o.ungated, name)
			}
		}
		s := newSim(t, names, o, dice, c.tally, c.docs)
		defer s.end()
		if may("migrates first") { // few of the later migrations get as far as their switchover
			first := s.Hosts[names[0]]
			s.migrate(s.all[0], first, s.other(first))
		}
		for range steps {
			if s.bad != "" {
				break
			}
			s.step()
		}
		if s.bad == "" {
			s.settleAll()
		}
		bad, story = s.bad, s.story
	})
	return bad, story
}

// randomTag matches the tags that contain the UUID of a volume, a stamp or a grant.
var randomTag = regexp.MustCompile(`(virtlvm\.(link|memory|resumed)=)\S+`)

// TestSimReplays: the same draws make the same run, so that a failure can be looked at.
func TestSimReplays(t *testing.T) {
	suite.Ordinary(t)
	for seed := range uint64(10) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			s := newSchedule()
			s.hosts = 3
			run := func() string {
				throw := rand.New(rand.NewPCG(seed, seed))
				bad, story := s.run(t, func(do func(cluster.TB)) {
					synctest.Test(t, func(t *testing.T) { do(t) })
				}, func(n int, _ string) int { return throw.IntN(n) })
				require.Empty(t, bad, story())
				return randomTag.ReplaceAllString(story(), "$1")
			}
			first, second := strings.Split(run(), "\n"), strings.Split(run(), "\n")
			for i := range min(len(first), len(second)) {
				require.Equal(t, first[i], second[i], "line %d, after %s", i, strings.Join(first[max(0, i-5):i], "\n"))
			}
			assert.Len(t, second, len(first))
		})
	}
}

// TestSimClaims runs schedules with a VG without lvmlockd: partitions, member lists that
// differ, hosts that die and are declared fenced, starts on all hosts at once.
func TestSimClaims(t *testing.T) {
	suite.Ordinary(t)
	s := newSchedule()
	s.claims = true
	s.drawSchedules(t)
}

// TestSimWithoutGate runs schedules in which some hosts have only fencing.
func TestSimWithoutGate(t *testing.T) {
	suite.Ordinary(t)
	s := newSchedule()
	s.ungated = true
	s.drawSchedules(t)
}

// drawSchedules runs random schedules on two to four hosts.
func (c schedule) drawSchedules(t *testing.T) {
	suite.SkipWithRace(t)
	rapid.Check(t, func(rt *rapid.T) {
		s := c
		s.hosts = rapid.IntRange(2, 4).Draw(rt, "hosts")
		bad, story := s.run(rt, func(do func(cluster.TB)) {
			rapid.SyncTest(rt, func(rt *rapid.T) { do(rt) })
		}, drawn(rt))
		s.count("schedules")
		if *rig.ShowStory {
			fmt.Println(story())
		}
		if bad != "" {
			rt.Fatalf("%s\n\n%s\n%s", bad, story(), bad)
		}
	})
	t.Logf("%v", c.tally.n)
}
