package random

import (
	"errors"
	"flag"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"virtlvm/internal/api"
	"virtlvm/test/admin"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

var (
	adminSeed      = flag.Uint64("admin.seed", 1, "first seed of TestAdministrator")
	adminSequences = flag.Uint64("admin.sequences", 7, "number of sequences of TestAdministrator")
	adminPlans     = flag.Bool("admin.plans", true, "fail a sequence of TestAdministrator in which a plan is incomplete")
	adminReplay    = flag.String("admin.replay", "", "run this sequence in TestAdministrator, and print its commands")
)

// enoughSequences is a number of sequences in which every action succeeds at least once.
const enoughSequences = 200

// sequenceCount returns the number of sequences that a test of the administrator runs.
func sequenceCount() uint64 {
	count := *adminSequences
	if suite.Sampled() {
		count = 2
	}
	if suite.WithRace() {
		count = max(1, count/4)
	}
	return count
}

// administer runs a sequence on new hosts, and returns what it did. In every other sequence, each command confirms its plan.
func administer(t *testing.T, s admin.Sequence, tally admin.Tally) (story string, err error) {
	return onSimulatedHosts(t, s.Seed, func(sim *rig.AdminSim, site admin.Site) error {
		site.Logf("%s", s)
		err := admin.Run(reviewer{AdminSim: sim, confirms: s.Seed%2 == 1}, site, s, tally)
		if errors.Is(err, admin.ErrSurprise) && !*adminPlans {
			return nil
		}
		return err
	})
}

// reviewer is an admin.ReviewingDriver.
type reviewer struct {
	*rig.AdminSim
	confirms bool // it binds each command to its plan
}

// Review implements admin.ReviewingDriver. A plan can change once or twice through the hosts' own work, such as an automatic restart.
func (r reviewer) Review(host, kind string, args any) admin.Review {
	for attempt := 1; ; attempt++ {
		plan, refusal := r.Plan(host, kind, args)
		if refusal != nil || !r.confirms {
			return admin.Review{Plan: plan, Refusal: refusal, Command: r.Submit(host, kind, args)}
		}
		c, err := r.Confirm(host, kind, args, plan.Digest)
		if err == nil {
			return admin.Review{Plan: plan, Command: c}
		}
		if api.KindOf(err) != api.KindPlanChanged {
			return admin.Review{Plan: plan, Command: api.Command{Error: err.Error()}}
		}
		require.Less(r.T, attempt, 3, "the plan of %s keeps changing: %+v", kind, plan)
	}
}

// onSimulatedHosts calls run with two new hosts, or three for every fourth seed, and returns its log.
func onSimulatedHosts(t *testing.T, seed uint64, run func(*rig.AdminSim, admin.Site) error) (story string, err error) {
	var b strings.Builder
	synctest.Test(t, func(t *testing.T) {
		defer func() {
			if t.Failed() {
				t.Log(&b)
			}
		}()
		hosts := []string{"kvm-a", "kvm-b"}
		if seed%4 == 0 {
			hosts = append(hosts, "kvm-c")
		}
		sim := rig.NewAdminSim(t, hosts)
		for _, h := range sim.Cluster.Hosts {
			sim.PutFile(h, "/usr/bin/swtpm", "")
		}
		err = run(sim, admin.Site{
			Hosts: hosts, VGs: [2]string{"vg_san", "vg_two"}, Dir: sim.Dir, HotUnplug: true, SpareLUN: rig.SpareLUN,
			URI:  func(host string) string { return host },
			Logf: func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) },
		})
		if *rig.ShowStory {
			for _, host := range hosts {
				fmt.Fprintf(&b, "log of %s:\n%s", host, sim.Cluster.Hosts[host].Log)
			}
		}
	})
	return b.String(), err
}

// setFlag sets a flag until the test ends. rapid has no other way to configure one check.
func setFlag(t *testing.T, name string, value any) {
	was := flag.Lookup(name).Value.String()
	require.NoError(t, flag.Set(name, fmt.Sprint(value)))
	t.Cleanup(func() { assert.NoError(t, flag.Set(name, was)) })
}

// TestAdministrator runs the random administrator of package admin. Each seed is a subtest, so that a long run
// continues after a failure.
func TestAdministrator(t *testing.T) {
	suite.Ordinary(t, suite.Alone) // it changes the flags of rapid, which other tests read
	tally := admin.Tally{}
	if *adminReplay != "" {
		s, err := admin.ParseSequence(*adminReplay)
		require.NoError(t, err)
		story, err := administer(t, s, tally)
		t.Log(story)
		require.NoError(t, err)
		return
	}
	setFlag(t, "rapid.checks", 1)
	setFlag(t, "rapid.nofailfile", true)
	sequences := sequenceCount()
	for seed := *adminSeed; seed < *adminSeed+sequences; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			setFlag(t, "rapid.seed", seed)
			type outcome struct {
				story string
				err   error
			}
			known := map[string]outcome{} // shrinking repeats many sequences
			rapid.Check(t, func(rt *rapid.T) {
				s := admin.Sequences().Draw(rt, "sequence")
				o, found := known[s.String()]
				if !found {
					o.story, o.err = administer(t, s, tally)
					known[s.String()] = o
				}
				if o.err != nil {
					rt.Logf("%s\nreplay: make admin REPLAY=%s", o.story, s)
					rt.Fatalf("violation: %v", o.err)
				}
			})
		})
	}
	t.Logf("\n%s", tally)
	if sequences >= enoughSequences {
		assert.Empty(t, tally.Idle(), "these actions never succeeded")
	}
}

func TestSnapshotDeleteKeepsAPulledAndDetachedDisk(t *testing.T) {
	suite.Ordinary(t)
	s, err := admin.ParseSequence("575,virsh.blockpull:998,guest.detach:309")
	require.NoError(t, err)
	story, err := administer(t, s, admin.Tally{})
	require.NoError(t, err, story)
	assert.Contains(t, story, "vg_two/adm-v5 is kept, but its newer data is in")
}

func TestLastSnapshotStaysWhileItsOnlyDefinitionIsUnavailable(t *testing.T) {
	suite.Ordinary(t)
	s, err := admin.ParseSequence("598,virsh.destroy:32,virsh.snapshot-create-as:577,write:578,snapshot.create:616,host.recover:195," +
		"host.fail:654," +
		"virsh.edit:981,virsh.edit:355,guest.unregister:275,guest.move:716,snapshot.revert:39,host.fail:907,guest.register:566," +
		"virsh.undefine:600,guest.move:725,guest.move:778,write:89,virsh.undefine:600,guest.detach:380,snapshot.delete:886," +
		"snapshot.revert:883,host.restore:119,host.fail:463,guest.stop:7,snapshot.delete:533,host.fail:907,host.fail:907")
	require.NoError(t, err)
	story, err := administer(t, s, admin.Tally{})
	require.NoError(t, err, story)
	assert.Contains(t, story, "may be defined only on kvm-a")
}

func TestOutdatedDefinitionIsNotRegistered(t *testing.T) {
	suite.Ordinary(t)
	s, err := admin.ParseSequence("305,volume.resize:132,volume.move:410,snapshot.delete:972,volume.flatten:233,volume.create:687," +
		"volume.flatten:768," +
		"backup.list:806,virsh.edit:184,backup.restore:396,virsh.start:693,host.fail:499,virsh.edit:96,host.fail:499," +
		"snapshot.create:563,snapshot.repair:22,guest.resolve:987,virsh.start:693,host.fail:499,guest.attach:332,host.fail:499," +
		"snapshot.revert:999")
	require.NoError(t, err)
	story, err := administer(t, s, admin.Tally{})
	require.NoError(t, err, story)
	assert.Contains(t, story, "cannot register adm-g3: its definition on kvm-b")
}

func TestRecordOfARestoredAndUndefinedGuestCanBeRemoved(t *testing.T) {
	suite.Ordinary(t)
	s, err := admin.ParseSequence("978,backup.restore:378")
	require.NoError(t, err)
	story, err := administer(t, s, admin.Tally{})
	require.NoError(t, err, story)
	assert.Contains(t, story, `snapshot.repair {"guest":"`+admin.UUIDPrefix)
}
