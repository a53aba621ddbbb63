package random

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/engine/lifecycle"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// mishap is what happens to a command when it has been looked at so often.
type mishap struct {
	tick int
	what string // "kill", "cancel", "reboot"
	at   int    // kill: the nth place from then on
	late bool   // and after it
}

func mishaps() *rapid.Generator[mishap] {
	return rapid.Custom(func(t *rapid.T) mishap {
		return mishap{
			tick: rapid.IntRange(0, 6).Draw(t, "tick"),
			what: rapid.SampledFrom([]string{"kill", "kill", "kill", "cancel", "reboot"}).Draw(t, "what"),
			at:   rapid.IntRange(1, 12).Draw(t, "at"), late: rapid.Bool().Draw(t, "late"),
		}
	})
}

// TestRandomKinds lets each kind live through any order of daemons that are killed, hosts that
// are rebooted and wishes to cancel. Every command ends, or says what only a person can tell;
// nothing is held for it any more, and what is not complete is named. A sample is 15 stories.
func TestRandomKinds(t *testing.T) {
	suite.Sweep(t)
	all := rig.LostKinds(t.TempDir())
	names := slices.Sorted(maps.Keys(all))
	run := 0
	rapid.Check(t, func(rt *rapid.T) {
		name := rapid.SampledFrom(names).Draw(rt, "kind")
		story := rapid.SliceOfN(mishaps(), 1, 4).Draw(rt, "mishaps")
		if run++; suite.Sampled() && run > 15 {
			return
		}
		if !t.Run(fmt.Sprint(run, " ", name), func(t *testing.T) { live(t, all[name], story) }) {
			rt.Fatalf("%s: %+v", name, story)
		}
	})
}

func live(t *testing.T, k rig.LostKind, story []mishap) {
	t.Helper()
	r := rig.New(t)
	if s, ok := k.Args.(api.SnapshotArgs); ok && filepath.IsAbs(s.To) {
		s.To = filepath.Join(t.TempDir(), "snap")
		k.Args = s
	}
	r.MakeMortal()
	k.Before(r)
	w := r.MustAsk(r.A, k.Kind, k.Args)
	ticks := 0
	happen := func(s command.Status) {
		r.CatchUp(s)
		for _, m := range story {
			if m.tick != ticks {
				continue
			}
			switch m.what {
			case "kill":
				r.Kill.ArmAgain(m.at, m.late)
			case "cancel":
				w.Cancel("operator uid 0")
			case "reboot":
				r.Jobs["kvm-a"].Lose(w.Command.Key, job.Rebooted)
				r.Jobs["kvm-a"].Wait()
				r.A.PowerCut()
				r.Kill.Revive()
				r.BootA()
			}
		}
		ticks++
	}
	happen(command.Status{})
	w.Tick = happen
	var v command.Verdict
	for i := 0; ; i++ {
		if v = w.Tries(1); r.Kill.IsDead() { // a dead daemon reports no verdict
			w.Die()
			continue
		}
		if v.Outcome == command.Done || v.Outcome == command.NotDone || ticks > 8 && strings.Contains(v.Reason, "virtlvm command resolve") {
			break
		}
		if i == 1000 { // a guest that came and went unseen keeps its holds that long
			r.Cluster.Advance(2 * lifecycle.StartGrace)
			r.A.Node().Engine.Tracker.Sync(ctx, "")
			r.A.Node().Engine.Signals.Kick()
		}
		require.Less(t, i, 5000, "no end: %+v", v)
		time.Sleep(time.Millisecond)
	}
	r.Kill.ArmAgain(0, false)
	require.NotEmpty(t, v.Reason)
	require.NotContains(t, v.Reason, "\n")
	if v.Outcome == command.NotYet {
		return
	}
	require.Eventually(t, func() bool {
		return len(r.A.Engine().HoldsBy(model.CommandOwner(w.Command.Key, ""))) == 0 &&
			len(r.A.Engine().HoldsBy(model.CommandOwner(w.Command.Key, cluster.UUID(1)))) == 0
	}, 20*time.Second, time.Millisecond, "%s; held: %v", v.Reason, r.A.Engine().HoldsOf(model.VolumeID{}))
	for _, vg := range []string{"vg_san", "vg_two"} {
		volumes, err := r.B.Engine().Volumes(ctx, vg)
		require.NoError(t, err)
		for _, volume := range volumes {
			for _, tag := range r.Tags(volume.Name) {
				if strings.HasPrefix(tag, model.TagIncomplete) {
					require.Equal(t, command.NotDone, v.Outcome, "%s is tagged %s: %s", volume.Name, tag, v.Reason)
					require.Regexp(t, volume.Name+" remains| was kept because| (is|remains) incomplete|marked as superseded", v.Reason,
						"%s is left with %s",
						volume.Name, tag)
				}
			}
		}
	}
}
