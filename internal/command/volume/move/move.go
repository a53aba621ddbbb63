package move

import (
	"context"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/dest"
	"virtlvm/internal/disk/storage"
)

// mover is the common part of volume.move, volume.relocate and guest.move. A move has one of three tiers.
//
// A full move copies the data. For a running guest, libvirt mirrors the disks independently of the daemon, and Finish
// pivots them once all are synchronized; the status file shows where each disk is. Otherwise a job copies and
// verifies with qemu-img, and the move commits when the sources are tagged as superseded.
//
// A transfer moves only the lock. A lightweight move changes only the definition.
type mover struct{ deps.Deps }

type moveRun = kind.Run[movePlan]

// chooseWork returns the work for a plan. That for the plan of an unacknowledged command has nothing to cancel.
func (k mover) chooseWork(plan movePlan) kind.Work[movePlan] {
	switch {
	case plan.Tier == api.TierTransfer: // it takes only seconds, so it cannot be cancelled
		return kind.Work[movePlan]{Start: k.startTransfer, Finish: k.afterRecovery(k.finishTransfer)}
	case plan.Tier != api.TierFull:
		return kind.Work[movePlan]{Finish: k.afterRecovery(k.finishLightweight)}
	case plan.Relocation != nil:
		return k.relocationWork()
	case plan.running():
		return k.liveWork()
	}
	return k.offlineWork()
}

func (k mover) liveWork() kind.Work[movePlan] {
	return kind.Work[movePlan]{
		Start:        func(ctx context.Context, r *moveRun) error { return k.startLive(ctx, r.Command, r.Plan) },
		Status:       func(ctx context.Context, r *moveRun) (command.Status, error) { return k.liveStatus(ctx, r.Plan), nil },
		WhileRunning: k.shareBandwidth,
		Finish:       k.afterRecovery(k.finishPlain),
		Cancel:       func(ctx context.Context, r *moveRun) error { return k.abortMirrors(ctx, r.Plan) },
	}
}

func (k mover) offlineWork() kind.Work[movePlan] {
	start := func(ctx context.Context, r *moveRun) error { return k.startOffline(ctx, r.Command, r.Plan, nil) }
	return kind.Job(k.Jobs, start, k.afterRecovery(k.finishPlain))
}

func (k mover) relocationWork() kind.Work[movePlan] {
	return kind.Work[movePlan]{
		Start:        k.startRelocation,
		Status:       k.relocationStatus,
		WhileRunning: k.shareBandwidth,
		Finish:       k.afterRecovery(k.finishRelocation),
		Cancel:       k.cancelRelocation,
	}
}

// afterRecovery lets recoverAfterReturn precede each call of finish.
func (k mover) afterRecovery(finish func(context.Context, *moveRun) error) func(context.Context, *moveRun) error {
	return func(ctx context.Context, r *moveRun) error {
		if err := k.recoverAfterReturn(ctx, r.Command, r.Plan); err != nil {
			return err
		}
		return finish(ctx, r)
	}
}

// finishPlain ends a full move of nothing but disks.
func (k mover) finishPlain(ctx context.Context, r *moveRun) error {
	outcome := k.finishDisks(ctx, r)
	if kind.OutcomeOf(outcome) != command.Done {
		return outcome
	}
	if err := r.Release(ctx); err != nil {
		return err
	}
	k.fitCaches(ctx, r.Key, r.Plan)
	return outcome
}

// finishDisks commits or aborts the disks of a full move, but keeps the command's holds. The text of a success is in its notes, so
// it remains if a relocation fails afterwards.
func (k mover) finishDisks(ctx context.Context, r *moveRun) error {
	finish := k.finishOffline
	if r.Plan.running() {
		finish = k.finishLive
	}
	outcome := finish(ctx, r.Attempt, r.Plan)
	if kind.OutcomeOf(outcome) == command.NotYet {
		return outcome
	}
	if err := k.Intents().EndIntent(ctx, r.Plan.work(r.Key), r.Plan.Owner.UUID); err != nil {
		return err
	}
	return outcome
}

// fitCaches sizes the metadata cache of the qcow2 disks that were raw, or files, before the move.
func (k mover) fitCaches(ctx context.Context, key string, plan movePlan) {
	for _, disk := range plan.Disks {
		if disk.ToFormat != storage.Qcow2 {
			continue
		}
		if disk.changesFormat() || disk.fromFile() {
			k.Declarations().FitCache(ctx, key, disk.Dest)
		}
	}
}

// result lists what a successful move has copied.
func (p movePlan) result() api.MoveResult {
	result := api.MoveResult{Host: p.ToHost}
	if users := p.users(); len(users) == 1 {
		result.Guest = users[0].Guest
	}

	for _, disk := range p.Disks {
		if disk.Dest != "" {
			result.Disks = append(result.Disks, api.MovedDisk{From: disk.Volume, To: disk.Dest, Target: disk.target(), Format: disk.ToFormat})
		}
	}
	if p.Relocation != nil {
		for _, img := range p.Relocation.Images {
			result.Disks = append(result.Disks, api.MovedDisk{From: img.Volume, To: img.Dest, Format: img.Format})
		}
	}
	return result
}

func moveResult(_ context.Context, r *moveRun) any { return r.Plan.result() }

func explainMove(_ context.Context, d *command.Description, plan movePlan) error {
	plan.explain(d)
	return nil
}

func (p movePlan) explain(d *command.Description) {
	d.AddVolumeTable()
	for _, disk := range p.Disks {
		if disk.Format != "" && disk.ToFormat != "" {
			d.Change(command.VolumeObject(disk.Volume, disk.SourceID), "format", disk.Format, disk.ToFormat)
		}
	}
}

// noteAll adds clauses without remedies to the result of a command.
func noteAll(r *kind.Attempt, notes []string) { r.NoteAll(command.Statements(notes)) }

// withNotes joins a text and its notes, where they are not the result of a command.
func withNotes(text string, notes []string) string {
	return strings.Join(slices.Concat([]string{text}, notes), "; ")
}

// discard removes an incomplete destination. The note says what remains of it, or is empty.
func discard(ctx context.Context, output dest.Dest) (note api.Text, err error) {
	note, err = output.Discard(ctx)
	return command.OneLine(note), err
}
