package move

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/backend"
	"virtlvm/internal/command"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/jobstep"
	"virtlvm/internal/kinds/kit"
	"virtlvm/internal/model"
	"virtlvm/internal/qemuimg"
)

// copyOf returns the copy plan of a disk: byte for byte unless the format changes.
func (p movePlan) copyOf(d moveDisk) kit.CopyPlan {
	from, to := d.Format, d.ToFormat
	if from == to {
		from, to = kit.FormatRaw, kit.FormatRaw
	}
	return kit.CopyPlan{
		CopyArgs: api.CopyArgs{Source: d.Volume, Destination: d.Dest, Format: from, ToFormat: to, Bandwidth: p.Bandwidth},
		SourceID: d.SourceID, Size: d.Size,
	}
}

// startOffline acquires the sources, creates the destinations and starts a job that copies the disks in sequence.
func (k mover) startOffline(ctx context.Context, c command.Command, p movePlan) error {
	w := p.work(c.Key)
	var steps [][]string
	for _, d := range p.Disks {
		src, err := k.Engine.Acquire(ctx, w, d.Volume, model.RoleWritable)
		if err != nil {
			return err
		}
		if src.ID != d.SourceID || src.Size != d.Size {
			return kit.InUse("%s was replaced or resized after the command was submitted; repeat the command", d.Volume)
		}
		// Check again under the lock.
		if err := movableVolume(src); err != nil {
			return err
		}
		content, err := k.movable(ctx, p, &d, src)
		if err != nil {
			return err
		}
		plan, virtual := p.copyOf(d), content.VirtualSize()
		if plan.Bytewise() {
			virtual = src.Size
		} else if content.Image.Header.Backing != "" { // overridden by the definition
			plan.Chain = qemuimg.ChainName(content.Image, nil)
		}
		size, err := k.newSize(ctx, d, virtual)
		if err != nil {
			return err
		}
		dst, err := k.Engine.Create(ctx, w, d.Dest, size, d.Tags...)
		if err != nil {
			return err
		}
		steps = append(steps, jobstep.SameStep(src, dst))
		steps = append(steps, kit.CopySteps(plan, virtual, dst.Size, kit.HostDevice)...)
	}
	return k.Jobs.Start(ctx, backend.Job{
		ID: c.Key, Description: "virtlvm: move " + fromTo(p.Disks), Steps: steps,
	})
}

// offlineStatus adds the progress of the current disk to the size of the finished ones.
func (k mover) offlineStatus(ctx context.Context, c command.Command, p movePlan) command.Status {
	s, r := kit.JobStatus(ctx, k.Jobs, c.Key)
	if s.Where != command.Running {
		return s
	}
	s.Progress.Phase = "copying"
	step := r.Step
	for _, d := range p.Disks {
		s.Progress.Total += d.Size
		n := 1 + kit.CompareStep(p.copyOf(d))
		switch {
		case step > n:
			s.Progress.Done += d.Size
		case step > 0:
			if step == n {
				s.Progress.Phase = "comparing"
			}
			if out, _, err := k.Jobs.Output(c.Key); err == nil {
				s.Progress.Done += d.Size / 1000 * kit.StepProgress(out)
			}
		}
		step -= n
	}
	return s
}

// offlineDisk is a disk with the current state of its volumes.
type offlineDisk struct {
	moveDisk
	src, dst model.Volume // zero if the volume does not exist
}

// finishOffline commits or aborts an offline move. The commit point is the superseded tag on the first source: no
// guest can start from it afterwards, so the move must be completed. Until then, the command must have held all
// volumes exclusively without interruption. tagPivot distinguishes this move from another that tagged the source.
func (k mover) finishOffline(ctx context.Context, c command.Command, p movePlan, s command.Status) (command.Verdict, error) {
	r, err := kit.JobResult(ctx, k.Jobs, c.Key)
	if err != nil {
		return command.Verdict{}, err
	}
	var disks []offlineDisk
	decided := false
	for _, d := range p.Disks {
		o := offlineDisk{moveDisk: d}
		if o.dst, err = k.dest(ctx, d); err != nil {
			return command.Verdict{}, err
		}
		if o.src, _, err = k.source(ctx, d); err != nil {
			return command.Verdict{}, err
		}
		decided = decided || o.decided(c.Key)
		disks = append(disks, o)
	}
	if decided {
		return k.followDecided(ctx, c, p, disks)
	}
	reason := ""
	switch {
	case !r.OK(), c.Cancelled != "":
		reason = kit.FailureReason(k.Jobs, c, r, s.Began)
	default:
		if reason, err = k.lostHold(ctx, c.Key, p, disks); err != nil {
			return command.Verdict{}, err
		}
	}
	if reason != "" {
		return k.abortOffline(ctx, c, p, disks, reason)
	}
	return k.commitOffline(ctx, c, p, disks)
}

// decided reports whether the move of this disk is committed. Once the copy is complete, the source may have been
// reused or deleted.
func (o offlineDisk) decided(key string) bool {
	if !copied(o.dst, key) {
		return false
	}
	return !o.dst.HasTag(model.TagIncomplete+key) || o.src.HasTag(model.TagSuperseded) && o.src.HasTag(tagPivot+key)
}

// copied reports whether the command has verified the destination.
func copied(dst model.Volume, key string) bool {
	return dst.HasTag(model.TagCommand+key) && (dst.HasTag(tagPivot+key) || !dst.HasTag(model.TagIncomplete+key))
}

// kept returns the note for a verified copy whose move may have been committed. The evidence is lost if the operator
// has since deleted or overwritten the source.
func (d moveDisk) kept() string {
	return fmt.Sprintf("; %s was kept because it may be the only complete copy of %s: check both before you delete either", d.Dest, d.Volume)
}

// lostHold returns a reason if a source or its copy may have been modified since the copy.
func (k mover) lostHold(ctx context.Context, key string, p movePlan, disks []offlineDisk) (reason string, err error) {
	for _, d := range disks {
		for i, name := range []string{d.Volume, d.Dest} {
			v := []model.Volume{d.src, d.dst}[i]
			if v.ID == (model.VolumeID{}) {
				return name + " was removed or replaced", nil
			}
			alone, err := k.HeldExclusively(ctx, p.work(key), v)
			if err != nil {
				return "", err
			}
			if !alone {
				return fmt.Sprintf("%s may have been modified after the copy because the command lost its exclusive lock (this host restarted, or the lock was released manually)", name), nil
			}
		}
	}
	return "", nil
}

// followDecided completes a committed move after a crash, provided that the remaining disks are unchanged.
func (k mover) followDecided(ctx context.Context, c command.Command, p movePlan, disks []offlineDisk) (command.Verdict, error) {
	// A copy becomes complete only after all sources are superseded; some may have been deleted since.
	all := slices.ContainsFunc(disks, func(o offlineDisk) bool {
		return copied(o.dst, c.Key) && !o.dst.HasTag(model.TagIncomplete+c.Key)
	})
	var rest []offlineDisk
	for _, o := range disks {
		if !o.decided(c.Key) && (!all || o.src.ID != (model.VolumeID{})) {
			rest = append(rest, o)
		}
	}
	reason, err := k.lostHold(ctx, c.Key, p, rest)
	if err != nil {
		return command.Verdict{}, err
	}
	if reason != "" {
		return kit.NotYet("only some of the disks have moved, and %s; check all volumes and the guest definitions, then run 'virtlvm command resolve'", reason), nil
	}
	return k.commitOffline(ctx, c, p, disks)
}

// commitOffline marks all copies as verified, supersedes all sources, and then completes each copy and updates the
// definitions.
func (k mover) commitOffline(ctx context.Context, c command.Command, p movePlan, disks []offlineDisk) (command.Verdict, error) {
	w := p.work(c.Key)
	for _, d := range disks {
		if !d.dst.HasTag(model.TagIncomplete + c.Key) {
			continue // gone, or complete already
		}
		if err := k.Engine.Retag(ctx, w, d.dst, []string{tagPivot + c.Key}, nil); err != nil {
			return command.Verdict{}, err
		}
	}
	for _, d := range disks {
		if !d.dst.HasTag(model.TagIncomplete + c.Key) {
			continue // its source may be in use again
		}
		if err := k.supersede(ctx, w, d.moveDisk, tagPivot+c.Key); err != nil {
			return command.Verdict{}, err
		}
	}
	var moved []string
	var defined redefinition
	for _, d := range disks {
		if d.dst.ID != (model.VolumeID{}) {
			if err := k.Engine.Retag(ctx, w, d.dst, nil, []string{model.TagIncomplete + c.Key, tagPivot + c.Key}); err != nil {
				return command.Verdict{}, err
			}
		}
		if src, there, err := k.source(ctx, d.moveDisk); err != nil {
			return command.Verdict{}, err
		} else if there {
			if err := k.Engine.Retag(ctx, w, src, nil, []string{tagPivot + c.Key}); err != nil {
				return command.Verdict{}, err
			}
		}
		text := fmt.Sprintf("%s is a verified copy of %s", d.Dest, d.Volume)
		if err := k.redefineAll(ctx, d.moveDisk, &defined); err != nil {
			return command.Verdict{}, err
		}
		for _, u := range d.Users {
			text += fmt.Sprintf(", and is disk %s of guest %s", u.Target, u.Guest)
		}
		moved = append(moved, fmt.Sprintf("%s; %s is tagged %s: delete it when you no longer need it", text, d.Volume, model.TagSuperseded))
	}
	held, err := kit.ReleaseHolds(ctx, k.Engine, c.Key)
	return defined.verdict(strings.Join(moved, "; ") + held), err
}

// abortOffline removes the unverified copies and releases the holds.
func (k mover) abortOffline(ctx context.Context, c command.Command, p movePlan, disks []offlineDisk, reason string) (command.Verdict, error) {
	notes := ""
	for _, d := range disks {
		if copied(d.dst, c.Key) {
			notes += d.kept()
			continue
		}
		note, err := k.rollBack(ctx, c, p, d.moveDisk)
		if err != nil {
			return command.Verdict{}, err
		}
		notes += note
	}
	return k.Conclude(ctx, c.Key, kit.NotDone("cannot move %s: %s%s", fromTo(p.Disks), reason, notes))
}

// investigateOffline determines the outcome for a disk whose destination was created by an unavailable executor.
func (k mover) investigateOffline(ctx context.Context, c command.Command, d moveDisk, dst model.Volume) (command.Verdict, error) {
	src, _, err := k.source(ctx, d)
	if err != nil {
		return command.Verdict{}, err
	}
	incomplete := dst.HasTag(model.TagIncomplete + c.Key)
	if (offlineDisk{d, src, dst}).decided(c.Key) {
		text := fmt.Sprintf("%s is a verified copy of %s", d.Dest, d.Volume)
		if incomplete {
			text += fmt.Sprintf("; %s became unavailable before it removed a tag: run 'lvchange --deltag %s%s %s'", c.Executor, model.TagIncomplete, c.Key, d.Dest)
		}
		return kit.Done("%s; check the definitions of its guests on %s", text, c.Executor), nil
	}
	if err := k.Engine.Free(ctx, activation.Work{Key: c.Key}, dst, model.RoleWritable); err != nil {
		return kit.NotYet("the copy may still be running: %v", err), nil
	}
	if copied(dst, c.Key) {
		return kit.NotDone("cannot move %s to %s: %s is unavailable%s", d.Volume, d.Dest, c.Executor, d.kept()), nil
	}
	return kit.NotDone("cannot move %s to %s: %s is unavailable; %s is incomplete: remove it with 'virtlvm volume delete %s'", d.Volume, d.Dest, c.Executor, d.Dest, d.Dest), nil
}
