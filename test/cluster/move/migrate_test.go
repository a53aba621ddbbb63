package move

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/job"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
	"virtlvm/test/san"
)

func TestGuestMigrate(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.StartVM1()
	w := r.MustAsk(r.A, api.KindGuestMigrate, rig.MigrateArgs)
	assert.Equal(t, "vm1", w.Command.Targets[0].Name)
	var once sync.Once
	r.Step = func(s fakevirt.Step) error {
		if s == fakevirt.StepPerforming {
			once.Do(func() {
				s, err := r.Kind(r.A, api.KindGuestMigrate).Status(ctx, w.Command)
				assert.NoError(t, err)
				assert.Equal(t, command.Running, s.State)
				assert.Equal(t, int64(3), s.Progress.Total)
				_, err = r.Ask(r.A, api.KindGuestMigrate, rig.MigrateArgs)
				assert.ErrorContains(t, err, "guest vm1 has an active libvirt job (migration out)")
			})
		}
		return nil
	}
	v := w.End()
	assert.Equal(t, command.Verdict{Outcome: command.Done, Reason: "vm1 is running on kvm-b"}, v)
	r.RunsOn(r.B)
	v, err := r.Kind(r.B, api.KindGuestMigrate).Investigate(ctx, w.Command)
	require.NoError(t, err)
	assert.Equal(t, command.Done, v.Outcome)
}

func TestGuestMigrateEndsAfterALateFailure(t *testing.T) {
	suite.Ordinary(t)
	migrate := func(t *testing.T, at fakevirt.Step, fault error, disturb func(*rig.Rig)) command.Verdict {
		t.Helper()
		r := rig.New(t)
		r.StartVM1()
		r.Step = func(s fakevirt.Step) error {
			if s != at {
				return nil
			}
			disturb(r)
			return fault
		}
		return r.MustAsk(r.A, api.KindGuestMigrate, rig.MigrateArgs).End()
	}
	undisturbed := func(*rig.Rig) {}

	t.Run("the destination cannot resume", func(t *testing.T) {
		v := migrate(t, fakevirt.StepPerformed, fakevirt.ErrCannotContinue, undisturbed)
		assert.Equal(t, command.NotDone, v.Outcome)
		assert.Regexp(t, "vm1 is still on kvm-a: .*'cont'", v.Reason)
	})
	t.Run("the reply is lost", func(t *testing.T) {
		v := migrate(t, fakevirt.StepSwitched, fakevirt.ErrReplyLost, undisturbed)
		assert.Equal(t, command.Done, v.Outcome)
		assert.Contains(t, v.Reason, "a stale copy remains on kvm-a")
	})
	t.Run("the guest has also ended there", func(t *testing.T) {
		v := migrate(t, fakevirt.StepSwitched, fakevirt.ErrReplyLost, func(r *rig.Rig) { assert.NoError(t, r.B.Virt.Destroy(ctx, "vm1")) })
		assert.Equal(t, command.NotDone, v.Outcome)
		assert.Contains(t, v.Reason, "vm1 has ended on kvm-b, and is paused on kvm-a")
	})
}

// The daemon of either host dies at any step of the migration, or that of the source at a
// line of its own: the verdict is where the guest is. A sample is every fourth step.
func TestGuestMigrateCrashes(t *testing.T) {
	suite.Sweep(t)
	judged := func(t *testing.T, r *rig.Rig, v command.Verdict) {
		t.Helper()
		if v.Outcome == command.Done {
			r.RunsOn(r.B)
		} else {
			r.RunsOn(r.A)
		}
	}
	for _, name := range []string{"start job", "revoke job"} {
		for _, after := range []bool{false, true} {
			t.Run(name, func(t *testing.T) {
				r := rig.New(t)
				r.StartVM1()
				r.Kill.Arm(0, name, after)
				r.Step = func(s fakevirt.Step) error {
					if name == "revoke job" && s == fakevirt.StepPerforming {
						return fakevirt.ErrAborted
					}
					return nil
				}
				v := r.MustAsk(r.A, api.KindGuestMigrate, rig.MigrateArgs).End()
				assert.Equal(t, name, r.Kill.Hit)
				judged(t, r, v)
			})
		}
	}
	for i, at := range fakevirt.Steps() {
		if suite.Sampled() && i%4 != 0 {
			continue
		}
		for _, host := range []string{"kvm-a", "kvm-b"} {
			t.Run(string(at)+" "+host, func(t *testing.T) {
				t.Parallel()
				r := rig.New(t)
				r.StartVM1()
				w := r.MustAsk(r.A, api.KindGuestMigrate, rig.MigrateArgs)
				r.Step = func(s fakevirt.Step) error {
					if s == at {
						r.Cluster.Hosts[host].StopDaemon()
						r.Cluster.Hosts[host].StartDaemon()
					}
					return nil
				}
				w.Begun = true
				require.NoError(t, r.Kind(r.A, api.KindGuestMigrate).Start(ctx, w.Command))
				r.Jobs["kvm-a"].Wait()
				judged(t, r, w.End())
			})
		}
	}
}

// A migration goes on without the daemon; the next one finds it out: just before the end,
// and when it has ended in between.
func TestGuestMigrateWhileTheDaemonIsDown(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.StartVM1()
	w := r.MustAsk(r.A, api.KindGuestMigrate, rig.MigrateArgs)
	down := make(chan struct{})
	r.Step = func(s fakevirt.Step) error {
		if s == fakevirt.StepPerformed {
			r.A.StopDaemon()
			close(down)
		}
		return nil
	}
	v, s := w.Once()
	assert.NotEqual(t, command.Done, v.Outcome)
	assert.Equal(t, command.Running, s.State)
	<-down
	r.Jobs["kvm-a"].Wait()
	r.A.StartDaemon()
	assert.Equal(t, command.Done, w.End().Outcome)
	r.RunsOn(r.B)
}

// virsh has seen the guest arrive. What has become of it there before anybody looked is no failure of the
// migration.
func TestGuestMigrateAndLeavesAgain(t *testing.T) {
	suite.Ordinary(t)
	for name, leave := range map[string]func(*rig.Rig) error{
		"stopped": func(r *rig.Rig) error { return r.B.Virt.Destroy(ctx, "vm1") },
		"back": func(r *rig.Rig) error {
			return fakevirt.Migrate(ctx, r.B.Virt, r.A.Virt, "vm1", fakevirt.MigrateOptions{})
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := rig.New(t)
			r.StartVM1()
			w := r.MustAsk(r.A, api.KindGuestMigrate, rig.MigrateArgs)
			w.Begun = true
			require.NoError(t, r.Kind(r.A, api.KindGuestMigrate).Start(ctx, w.Command))
			r.Jobs["kvm-a"].Wait()
			r.RunsOn(r.B)
			require.NoError(t, leave(r))
			assert.Equal(t, command.Verdict{Outcome: command.Done, Reason: "vm1 was migrated to kvm-b, but is no longer running there"}, w.End())
		})
	}
}

func TestGuestMigrateFails(t *testing.T) {
	suite.Ordinary(t)
	for name, tt := range map[string]struct {
		step func(*rig.Rig, fakevirt.Step) error
		want string
	}{
		"refused by the destination": {func(r *rig.Rig, s fakevirt.Step) error {
			if s == fakevirt.StepBegun {
				r.B.StopDaemon()
			}
			return nil
		}, "vm1 is still on kvm-a"},
		"aborted in libvirt": {func(_ *rig.Rig, s fakevirt.Step) error {
			if s == fakevirt.StepPerforming {
				return fakevirt.ErrAborted
			}
			return nil
		}, "vm1 is still on kvm-a"},
	} {
		t.Run(name, func(t *testing.T) {
			r := rig.New(t)
			r.StartVM1()
			r.Step = func(s fakevirt.Step) error { return tt.step(r, s) }
			w := r.MustAsk(r.A, api.KindGuestMigrate, rig.MigrateArgs)
			v := w.End()
			assert.Equal(t, command.NotDone, v.Outcome)
			assert.Contains(t, v.Reason, tt.want)
			assert.Regexp(t, `\(exit code 1\)|exclusively: cannot start vm1`, v.Reason, "the message of virsh or of the hook")
			if r.B.Daemon() == nil {
				r.B.StartDaemon()
			}
			r.RunsOn(r.A)
		})
	}
}

func TestGuestMigrateCancelled(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.StartVM1()
	w := r.MustAsk(r.A, api.KindGuestMigrate, rig.MigrateArgs)
	var once sync.Once
	r.Step = func(s fakevirt.Step) error {
		if s == fakevirt.StepPerforming {
			once.Do(func() { w.Cancel("operator uid 0") })
		}
		return nil
	}
	v := w.End()
	assert.Equal(t, command.NotDone, v.Outcome)
	assert.Equal(t, "vm1 is still on kvm-a: it was cancelled: operator uid 0", v.Reason)
	r.RunsOn(r.A)
}

// virsh is killed between the switch and its confirmation: the guest runs on the
// destination and is paused on the source. Unless the source is isolated, nothing is decided until somebody ends that.
func TestGuestMigrateLeavesBoth(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.A.ReportLeftover.Store(true)
	r.StartVM1()
	r.Step = func(s fakevirt.Step) error {
		if s == fakevirt.StepSwitched {
			return fakevirt.ErrClientGone
		}
		return nil
	}
	w := r.MustAsk(r.A, api.KindGuestMigrate, rig.MigrateArgs)
	var last command.Verdict
	require.Eventually(t, func() bool {
		var s command.Status
		last, s = w.Once()
		return s.State == command.Ended
	}, cluster.Patience, time.Millisecond)
	assert.Equal(t, command.NotYet, last.Outcome)
	assert.Equal(t, "vm1 has a QEMU process on both kvm-a (paused) and kvm-b (running)", last.Reason)
	require.NoError(t, r.A.Virt.Destroy(ctx, "vm1"))
	assert.Equal(t, command.Done, w.End().Outcome)
	r.RunsOn(r.B)
}

// A guest that was paused arrives paused; one that ran and is paused there has not arrived.
func TestGuestMigratePaused(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.StartVM1()
	require.NoError(t, r.A.Virt.Suspend(ctx, "vm1"))
	w := r.MustAsk(r.A, api.KindGuestMigrate, rig.MigrateArgs)
	assert.Equal(t, command.Done, w.End().Outcome)
	assert.Equal(t, "paused", r.GuestState(r.B))

	r = rig.New(t)
	r.StartVM1()
	w = r.MustAsk(r.A, api.KindGuestMigrate, rig.MigrateArgs)
	suspended := false
	r.Step = func(s fakevirt.Step) error {
		if s == fakevirt.StepDone {
			suspended = true
			return r.B.Virt.Suspend(ctx, "vm1")
		}
		return nil
	}
	var last command.Verdict
	require.Eventually(t, func() bool {
		var s command.Status
		last, s = w.Once()
		return s.State == command.Ended && last.Outcome != ""
	}, cluster.Patience, time.Millisecond)
	assert.True(t, suspended)
	assert.Equal(t, command.NotYet, last.Outcome)
	assert.Equal(t, "vm1 is paused on kvm-b", last.Reason)
	require.NoError(t, r.B.Virt.Resume(ctx, "vm1"))
	assert.Equal(t, command.Done, w.End().Outcome)
}

// The source dies in the middle: its daemon finds out when it is back, and the origin, had
// it been another host, does before.
func TestGuestMigrateAndTheSourceDies(t *testing.T) {
	suite.Ordinary(t)
	for name, tt := range map[string]struct {
		at   fakevirt.Step
		want command.Outcome
		text string
	}{
		"while memory moves":            {fakevirt.StepPerforming, command.NotDone, "vm1 has stopped: it is not running on any host"},
		"after the guest has gone over": {fakevirt.StepSwitched, command.Done, "vm1 is running on kvm-b"},
	} {
		t.Run(name, func(t *testing.T) {
			r := rig.New(t)
			r.StartVM1()
			w := r.MustAsk(r.A, api.KindGuestMigrate, rig.MigrateArgs)
			r.Step = func(s fakevirt.Step) error {
				if s == tt.at {
					r.A.PowerCut()
					return fakevirt.ErrHostGone
				}
				return nil
			}
			_, _ = w.Once()
			r.Jobs["kvm-a"].Wait()
			require.NoError(t, r.B.Virt.ConnectionLost(ctx, "vm1"))
			v, err := r.Kind(r.B, api.KindGuestMigrate).Investigate(ctx, w.Command)
			require.NoError(t, err)
			assert.Equal(t, command.NotYet, v.Outcome, "sanlock has not declared it dead: %s", v.Reason)
			r.Expire()
			v, err = r.Kind(r.B, api.KindGuestMigrate).Investigate(ctx, w.Command)
			require.NoError(t, err)
			assert.Equal(t, tt.want, v.Outcome, v.Reason)
			assert.Equal(t, tt.text, v.Reason)

			r.A.Boot()
			assert.Equal(t, tt.want, w.End().Outcome)
		})
	}
}

// The destination does not answer after a failure. That the source has the volumes
// exclusively says that nobody else runs with them.
func TestGuestMigrateAndTheDestinationIsSilent(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	var silent atomic.Bool // the daemons ask each other all the time
	r.Cluster.Cut.Set(func(string, string, string) bool { return silent.Load() })
	r.StartVM1()
	w := r.MustAsk(r.A, api.KindGuestMigrate, rig.MigrateArgs)
	r.Step = func(s fakevirt.Step) error {
		if s == fakevirt.StepPerforming {
			silent.Store(true)
			return fakevirt.ErrAborted
		}
		return nil
	}
	w.Tick = func(command.Status) { r.A.Engine().Kick() } // the guest's status file has changed
	v := w.End()
	assert.Equal(t, command.NotDone, v.Outcome)
	assert.Contains(t, v.Reason, "vm1 is still on kvm-a, which holds its volumes exclusively")
	silent.Store(false)
	r.RunsOn(r.A)
}

func TestGuestMigrateRefuses(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	var silent atomic.Bool
	r.Cluster.Cut.Set(func(_, to, _ string) bool { return silent.Load() && to == "kvm-b" })
	for _, tt := range []struct {
		args api.MigrateArgs
		want string
	}{
		{
			api.MigrateArgs{Guest: "vm1", To: "kvm-b"},
			"guest vm1 is not running: it is shut off; run 'virtlvm guest start vm1 --on kvm-b'",
		},
		{api.MigrateArgs{Guest: "vm1", To: "kvm-a"}, "guest vm1 is already on kvm-a"},
		{api.MigrateArgs{Guest: "vm1", To: "-x"}, `"-x" is not a valid host name`},
		{
			api.MigrateArgs{Guest: "vm1", To: "kvm-b", UndefineSource: true},
			"--undefine-source without --persistent would leave no definition of vm1 anywhere",
		},
	} {
		_, err := r.Ask(r.A, api.KindGuestMigrate, tt.args)
		require.EqualError(t, err, tt.want)
	}
	r.StartVM1()
	silent.Store(true)
	_, err := r.Ask(r.A, api.KindGuestMigrate, rig.MigrateArgs)
	require.EqualError(t, err, "cannot migrate vm1 to kvm-b: cannot reach kvm-b: no answer")
	silent.Store(false)
	_, err = r.Ask(r.A, api.KindGuestMigrate, api.MigrateArgs{Guest: "vm1", To: "kvm-c"})
	require.EqualError(t, err, "cannot migrate vm1 to kvm-c: cannot reach kvm-c: no answer")
	image := filepath.Join(r.B.SavedDir(), "vm1.save")
	require.NoError(t, os.MkdirAll(r.B.SavedDir(), 0o700))
	require.NoError(t, os.WriteFile(image, nil, 0o600))
	_, err = r.Ask(r.A, api.KindGuestMigrate, rig.MigrateArgs)
	require.ErrorContains(t, err, "guest vm1 has an outdated managed-save image on kvm-b")
	require.NoError(t, os.Remove(image))

	_, err = r.Cluster.SAN.AddLV("vg_san", san.LVSpec{Name: "r1", Type: "raid1"})
	require.NoError(t, err)
	cluster.Define(t, r.A, "vm2", 2, cluster.Disk{Path: "r1"})
	require.NoError(t, r.A.Virt.Start(ctx, "vm2"))
	_, err = r.Ask(r.A, api.KindGuestMigrate, api.MigrateArgs{Guest: "vm2", To: "kvm-b"})
	require.EqualError(t, err,
		"cannot migrate vm2 live: vg_san/r1 is of type raid1, which LVM cannot share between two hosts; shut down the guest to move it")
}

// The unit has vanished without a trace, and the migration has succeeded all the same.
func TestGuestMigrateWhoseUnitVanishes(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.StartVM1()
	w := r.MustAsk(r.A, api.KindGuestMigrate, rig.MigrateArgs)
	jobs := r.Jobs["kvm-a"]
	run := jobs.Run
	jobs.Run = func(_ context.Context, argv []string, stdout, stderr io.Writer) int {
		code := run(context.Background(), argv, stdout, stderr)
		jobs.Lose(w.Command.Key, job.Lost)
		return code
	}
	assert.Equal(t, command.Done, w.End().Outcome)
	r.RunsOn(r.B)
}
