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

// copyOf is how the content of a disk is copied: as it is, whatever image is on it, unless
// the move crosses formats.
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

// startOffline takes the sources, makes the destinations, and has qemu-img copy one disk after
// the other.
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
		// Others may have been at it until now.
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

// offlineStatus: the progress is that of the disks that are done and of the one that is copied.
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

// offlineDisk is a disk with its volumes as they are.
type offlineDisk struct {
	moveDisk
	src, dst model.Volume // zero where they are not there
}

// finishOffline: the move is decided when the first source is tagged as superseded, and then is
// taken to its end, whatever happens: from that moment no guest starts from it. Before,
// both volumes of each disk must have been this command's alone since before the copy. Both say
// with a tag that it was this move: another one may have tagged the source.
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

// decided reports whether the source was given up for the copy. When all sources were, the copy lost its
// tag: by now they may be in use again, or gone.
func (o offlineDisk) decided(key string) bool {
	if !copied(o.dst, key) {
		return false
	}
	return !o.dst.HasTag(model.TagIncomplete+key) || o.src.HasTag(model.TagSuperseded) && o.src.HasTag(tagPivot+key)
}

// copied reports whether a command has found that its destination has the content of the source.
func copied(dst model.Volume, key string) bool {
	return dst.HasTag(model.TagCommand+key) && (dst.HasTag(tagPivot+key) || !dst.HasTag(model.TagIncomplete+key))
}

// kept tells of a copy that was found complete, in a move of which nobody knows whether it was decided:
// who was told so may have removed the source since, or written over it, and its tag went with that.
func (d moveDisk) kept() string {
	return fmt.Sprintf("; %s was kept because it may be the only complete copy of %s: check both before you delete either", d.Dest, d.Volume)
}

// lostHold says why a source may have been written since it was copied, or the copy.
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

// followDecided takes a decided move to its end, if nobody has been at the disks whose sources were not
// given up yet when this host or its daemon went down.
func (k mover) followDecided(ctx context.Context, c command.Command, p movePlan, disks []offlineDisk) (command.Verdict, error) {
	// A copy is called complete when all sources have been given up: some may have been removed since.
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

// commitOffline makes everybody follow: first no guest starts from a source any more, and before that
// all destinations say that they are complete.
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

// abortOffline gives back what was taken; the destinations go where they were not complete.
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

// investigateOffline judges a disk whose host is gone, and whose destination it has made.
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
