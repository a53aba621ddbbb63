package move

import (
	"cmp"
	"context"
	"errors"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
)

// mover is the common part of volume.move and guest.move. A move has one of three tiers.
//
// A full move copies the data. For a running guest, libvirt mirrors the disks independently of the daemon, and Finish
// pivots them once all are synchronized; the status file shows where each disk is. Otherwise a job copies and
// verifies with qemu-img, and the move commits when the sources are tagged as superseded.
//
// A transfer moves only the lock. A lightweight move changes only the definition.
type mover struct{ deps.Deps }

func (k mover) Start(ctx context.Context, c command.Command, p movePlan) error {
	switch {
	case p.Tier == api.TierTransfer:
		return k.TransferLock(ctx, c, p.Disks[0].Volume, p.ToHost)
	case p.Tier == api.TierLightweight:
		return nil // Finish does it all
	case p.Relocation != nil:
		return k.startRelocation(ctx, c, p)
	case p.running():
		return k.startRunning(ctx, c, p)
	}
	return k.startOffline(ctx, c, p, nil)
}

func (k mover) Status(ctx context.Context, c command.Command, p movePlan) (command.Status, error) {
	switch {
	case p.Tier != api.TierFull:
		return command.Status{Where: command.Ended}, nil
	case p.Relocation != nil:
		return k.relocationStatus(ctx, c, p), nil
	case p.running():
		return k.liveStatus(ctx, p), nil
	}
	s, _ := deps.JobStatus(ctx, k.Jobs, c.Key)
	return s, nil
}

func (k mover) Finish(ctx context.Context, c command.Command, p movePlan, s command.Status) (command.Verdict, error) {
	switch err := k.recoverAfterReturn(ctx, c, p); {
	case err != nil:
		return command.Verdict{}, err
	case p.Tier == api.TierTransfer:
		return k.transferred(ctx, p, s.Began)
	case p.Tier == api.TierLightweight:
		return k.rename(ctx, c, p)
	case p.Relocation != nil:
		return k.finishRelocation(ctx, c, p, s)
	}
	v, err := k.finishDisks(ctx, c, p, s)
	if err != nil || v.Outcome == command.NotYet {
		return v, err
	}
	v, err = k.Conclude(ctx, c.Key, v)
	for _, d := range p.Disks {
		if err == nil && v.Outcome == command.Done && d.ToFormat == deps.FormatQcow2 && (d.Format != d.ToFormat || d.fromFile()) {
			k.FitCache(ctx, d.Dest)
		}
	}
	return v, err
}

// finishDisks commits or aborts a full move, but keeps the command's holds.
func (k mover) finishDisks(ctx context.Context, c command.Command, p movePlan, s command.Status) (command.Verdict, error) {
	finish := k.finishOffline
	if p.running() {
		finish = k.finishRunning
	}
	v, err := finish(ctx, c, p, s)
	if err != nil || v.Outcome == command.NotYet {
		return v, err
	}
	return v, k.Intents().EndIntent(ctx, p.work(c.Key), p.Owner.UUID)
}

// Cancel implements deps.Command. A copy that is not there any more needs no end.
func (k mover) Cancel(ctx context.Context, c command.Command) error {
	var p movePlan
	if err := deps.DecodeKnownPlan(c, &p); err != nil {
		return err
	}
	switch {
	case p.Tier != api.TierFull:
		return nil // it takes only seconds
	case p.running() && p.Relocation != nil:
		return errors.Join(k.abort(ctx, p), k.Jobs.Stop(ctx, c.Key))
	case p.running():
		return k.abort(ctx, p)
	}
	return k.Jobs.Stop(ctx, c.Key)
}

func (mover) Result(_ context.Context, _ command.Command, p movePlan) any {
	r := api.MoveResult{Host: p.ToHost}
	if users := p.users(); len(users) == 1 {
		r.Guest = users[0].Guest
	}
	for _, d := range p.Disks {
		if d.Dest != "" {
			r.Disks = append(r.Disks, api.MovedDisk{From: d.Volume, To: d.Dest, Target: d.target(), Format: d.ToFormat})
		}
	}
	for _, im := range cmp.Or(p.Relocation, &relocation{}).Images {
		r.Disks = append(r.Disks, api.MovedDisk{From: im.Volume, To: im.Dest, Format: im.Format})
	}
	return r
}
