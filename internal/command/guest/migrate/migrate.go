package migrate

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"syscall"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/job"
)

// Migration implements guest.migrate by running virsh in a job. The hooks hand over the locks as in any migration;
// the command determines the outcome. A cold migration moves the definition and then the locks.
type Migration struct{ deps.Deps }

// Start implements deps.Command.
func (k Migration) Start(ctx context.Context, c command.Command, p MigrationPlan) error {
	if err := k.prepareState(ctx, c, p); err != nil {
		return err
	}
	if !p.Offline {
		if err := k.ActivatePaused(ctx, p.UUID); err != nil {
			return err
		}
	}
	if !p.Offline && len(p.Options) == 0 {
		options, err := k.finishedXML(ctx, p)
		if err != nil {
			return err
		}
		p.Options = options
	}
	step := migrateStep(p)
	if p.Offline {
		step = offlineStep(p)
	} else if limit := k.maxDowntime(p); limit < initialDowntime {
		if err := k.Virt.SetMaxDowntime(ctx, p.UUID, limit); err != nil {
			return err
		}
	}
	return k.Jobs.Start(ctx, job.Job{
		ID: c.Key, Description: fmt.Sprintf("virtlvm: migrate %s to %s", p.Guest, p.To),
		Steps: job.Steps("migrating", slices.Insert(step, len(step)-2, p.Options...)), StopSignal: syscall.SIGINT,
	})
}

// migrateStep returns the virsh command. The UUID identifies the guest unambiguously. On SIGINT, virsh aborts the
// migration and waits for it to end.
func migrateStep(p MigrationPlan) []string {
	argv := []string{"virsh", "-c", "qemu:///system", "migrate", "--live"}
	if p.Persistent {
		argv = append(argv, "--persistent")
	}
	if p.UndefineSource {
		argv = append(argv, "--undefinesource")
	}
	if argv = append(argv, "--auto-converge"); !p.AutoConverge {
		argv = append(argv, "--auto-converge-initial", "1")
	}
	if p.Bandwidth > 0 {
		argv = append(argv, "--bandwidth", strconv.FormatInt(p.Bandwidth, 10))
	}
	return slices.Concat(argv, p.Transport, []string{p.UUID, p.URI})
}

// Status implements deps.Command.
func (k Migration) Status(ctx context.Context, c command.Command, p MigrationPlan) (command.Status, error) {
	s, _ := deps.JobStatus(ctx, k.Jobs, c.Key)
	if s.Where != command.Running {
		return s, nil
	}
	s.Progress.Phase = "migrating"
	if p.Offline {
		return s, nil
	}
	// libvirt does not respond during a hook or a restart, but the migration continues.
	if j, err := k.Virt.JobStats(ctx, p.UUID); err == nil && j.Active {
		// The bytes sent say little: they exclude empty pages, and include those that are sent again.
		s.Progress.Done, s.Progress.Total, s.Progress.Speed = max(0, j.Total-j.Remaining), j.Total, j.Speed
		if j.Iteration > 1 {
			s.Progress = model.Progress{Phase: fmt.Sprintf("migrating, pass %d, %s of changed memory to send", j.Iteration, api.FormatSize(j.Remaining)), Speed: j.Speed}
		}
		if j.Throttle > 1 {
			s.Progress.Phase += fmt.Sprintf(", throttled by %d%%", j.Throttle)
		}
	}
	return s, nil
}

// Finish implements deps.Command. The guest's location decides, unless it arrived and has already left again.
func (k Migration) Finish(ctx context.Context, c command.Command, p MigrationPlan, s command.Status) (command.Verdict, error) {
	r, err := deps.JobResult(ctx, k.Jobs, c.Key)
	if err != nil {
		return command.Verdict{}, err
	}
	if p.Offline {
		return k.finishOffline(ctx, c, p, r, s.Began)
	}
	_ = os.RemoveAll(k.xmlDir(p)) // the next migration overwrites what remains
	v, err := k.Judge(ctx, p)
	if err == nil && v.Outcome == command.NotDone {
		if r.OK() { // virsh reported success; later events are not a failure
			return deps.Done("%s was migrated to %s, but is no longer running there", p.Guest, p.To), nil
		}
		why := deps.FailureReason(k.Jobs, c, r, s.Began)
		if aborted := k.loadConvergence(c).Aborted; aborted != "" {
			why = "the migration was aborted because " + aborted
		}
		v.Reason += ": " + why
	}
	if err == nil {
		v.Reason += k.liveStateNote(ctx, c, p, v.Outcome)
	}
	if err == nil && v.Outcome == command.Done {
		return k.withTimes(ctx, c, p, v)
	}
	return v, err
}

// Investigate implements deps.Command. Without a plan, the guest is identified by name.
func (k Migration) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	p := MigrationPlan{From: c.Executor}
	if err := deps.DecodePlanOrArgs(c, &p, &p.MigrateArgs); err != nil {
		return command.Verdict{}, err
	}
	if p.Offline {
		return k.investigateOffline(ctx, c, p)
	}
	return k.Judge(ctx, p)
}

// Place implements deps.Command.
func (k Migration) Place(ctx context.Context, a api.MigrateArgs) (string, error) {
	return k.HostOf(ctx, a.Guest)
}

// Result implements deps.Command.
func (Migration) Result(_ context.Context, _ command.Command, p MigrationPlan) any {
	return api.MoveResult{Guest: p.Guest, Host: p.To}
}
