package move

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/engine/inventory"
)

// judge determines the outcome while the executor is unavailable. It uses tags and leases, which are the same on every host.
func (k mover) judge(ctx context.Context, cmd command.Command, plan movePlan) error {
	switch {
	case plan.Tier == api.TierTransfer:
		return k.judgeTransfer(ctx, plan, nil)
	case plan.Tier == api.TierLightweight:
		return kind.Undecided("the definition of the guest is on %s: see %s there", cmd.Executor, api.Advise("virsh dumpxml --inactive"))
	case len(plan.Disks) == 0:
		return k.judgeImages(ctx, cmd, plan)
	}
	return k.judgeDisks(ctx, cmd, plan)
}

// judgeDisks combines the outcomes of all disks. The move has succeeded only if each disk has.
func (k mover) judgeDisks(ctx context.Context, cmd command.Command, plan movePlan) error {
	anyFailed := false
	var texts []api.Text
	for _, disk := range plan.Disks {
		judged := k.judgeDisk(ctx, cmd, plan, disk)
		switch kind.OutcomeOf(judged) {
		case command.NotYet:
			return judged
		case command.NotDone:
			anyFailed = true
		case command.Done:
		}
		texts = append(texts, kind.StatementsOf(judged)...)
	}

	if anyFailed {
		return kind.FailedWith(texts...)
	}
	return kind.DoneWith(texts...)
}

// judgeDisk judges one disk from its tags.
func (k mover) judgeDisk(ctx context.Context, cmd command.Command, plan movePlan, disk moveDisk) error {
	if disk.toFile() {
		return k.judgeFile(ctx, cmd, disk)
	}

	dst, err := k.observeDest(ctx, cmd.Key, disk)
	if err != nil {
		return err
	}
	if !dst.created {
		return nothingCreated(cmd, disk)
	}
	if plan.running() {
		return k.judgeLive(ctx, cmd, plan, disk, dst)
	}
	return k.judgeOffline(ctx, cmd, plan, disk, dst)
}

// judgeLive judges a disk of a live move whose destination volume was created by an unavailable executor.
func (k mover) judgeLive(ctx context.Context, cmd command.Command, plan movePlan, disk moveDisk, dst destState) error {
	if !dst.incomplete {
		return disk.moved("disk %s of guest %s is on %s", disk.target(), plan.Guest, disk.Dest)
	}
	if !dst.pivot {
		if err := k.Locking().LeftByExecutor(ctx, cmd, dst.Volume); err != nil {
			return mayBeCopying(err)
		}
		return kind.Failed("cannot move %s to %s: %s became unavailable before the pivot; %s is incomplete: remove it with %s",
			disk.Volume, disk.Dest, cmd.Executor, disk.Dest, api.Advise("virtlvm volume delete %s", disk.Dest))
	}

	intended, err := k.hasIntent(ctx, cmd.Key, plan)
	if err != nil {
		return err
	}
	if intended {
		return awaitingStart(cmd, plan)
	}
	return kind.Undecided("%s became unavailable during the pivot, so it cannot be determined whether %s or %s has the current data; "+
		"check both, then run 'virtlvm command resolve ID'", cmd.Executor, disk.Volume, disk.Dest)
}

// judgeOffline judges a disk of an offline move whose destination volume was created by an unavailable executor.
func (k mover) judgeOffline(ctx context.Context, cmd command.Command, plan movePlan, disk moveDisk, dst destState) error {
	isRenamed := disk.fromFile() && !disk.fromDevice()
	if isRenamed && dst.incomplete && dst.pivot {
		return undetermined(cmd, disk) // the file may exist only on the executor
	}
	src, err := k.observeSource(ctx, cmd.Key, disk)
	if err != nil {
		return err
	}
	observed := offlineDisk{moveDisk: disk, src: src, dst: dst}
	if observed.decided() {
		return k.judgeDecided(ctx, cmd, plan, observed)
	}

	if err := k.Locking().LeftByExecutor(ctx, cmd, dst.Volume); err != nil {
		return mayBeCopying(err)
	}
	if dst.verified() {
		return kind.Failed("cannot move %s to %s: %s is unavailable; %s", disk.Volume, disk.Dest, cmd.Executor, disk.keptNote())
	}
	return kind.Failed("cannot move %s to %s: %s is unavailable; %s is incomplete: remove it with %s",
		disk.Volume, disk.Dest, cmd.Executor, disk.Dest, api.Advise("virtlvm volume delete %s", disk.Dest))
}

// judgeDecided judges a disk whose offline move is committed.
func (k mover) judgeDecided(ctx context.Context, cmd command.Command, plan movePlan, disk offlineDisk) error {
	intended, err := k.hasIntent(ctx, cmd.Key, plan)
	if err != nil {
		return err
	}

	if !disk.dst.incomplete {
		return disk.moved("%s is a verified copy of %s; check the definitions of its guests on %s", disk.Dest, disk.Volume, cmd.Executor)
	}
	if intended {
		return awaitingStart(cmd, plan)
	}
	return kind.Undecided("%s became unavailable while it switched to %s, and completes the move when it returns; "+
		"until then, %s has the same data for %s",
		cmd.Executor, disk.Dest, disk.Volume, api.Advise("virtlvm volume copy %s VG/LV", disk.Volume))
}

// judgeFile judges a move to a file whose executor is unavailable. Only a source volume holds evidence.
func (k mover) judgeFile(ctx context.Context, cmd command.Command, disk moveDisk) error {
	if disk.fromFile() {
		return undetermined(cmd, disk)
	}
	src, err := k.observeSource(ctx, cmd.Key, disk)
	if err != nil {
		return err
	}
	if !src.usable() {
		return undetermined(cmd, disk)
	}

	if err := k.Locking().LeftByExecutor(ctx, cmd, src.Volume); err != nil {
		return mayBeCopying(err)
	}
	return kind.Failed("cannot move %s to %s: %s became unavailable before the guest switched; remove the incomplete %s or %s",
		disk.Volume, disk.Dest, cmd.Executor, disk.Dest, disk.Target.Part(cmd.Key).Path)
}

// judgeImages judges a relocation without disks by the volume that moves last. Whatever it has left, the next
// relocation continues.
func (k mover) judgeImages(ctx context.Context, cmd command.Command, plan movePlan) error {
	reloc := plan.Relocation
	last := reloc.Record
	if last == "" {
		last = reloc.lastImage().Volume
	}

	// A record has moved once its original is gone. An image has already moved when its original is superseded.
	original, err := k.Engine.Lookup(ctx, last)
	imageIsSuperseded := reloc.Record == "" && original.HasTag(model.TagSuperseded)
	if inventory.IsGone(err) || imageIsSuperseded {
		return kind.Done("%s has moved", last)
	}
	if err != nil {
		return err
	}
	return kind.Failed("%s became unavailable before %s had moved; repeat the command", cmd.Executor, last)
}

// moved is the outcome for a disk that has moved. For one from a block device, it also says that nothing marks the source.
func (d moveDisk) moved(format string, args ...any) error {
	if !d.fromDevice() {
		return kind.Done(format, args...)
	}
	return kind.WithNotes(kind.Done(format, args...), api.Text{Message: d.deviceLeftover()})
}

// nothingCreated is the outcome for a disk whose executor has not created the destination.
func nothingCreated(cmd command.Command, disk moveDisk) error {
	return kind.Failed("cannot move %s to %s: %s became unavailable before it created anything", disk.Volume, disk.Dest, cmd.Executor)
}

// mayBeCopying is the outcome while the executor may still hold a volume.
func mayBeCopying(held error) error {
	return kind.Undecided("the copy may still be running: %v", held)
}

// undetermined is the outcome for a disk whose evidence only the executor can see.
func undetermined(cmd command.Command, disk moveDisk) error {
	return kind.Undecided("%s is unavailable, so it cannot be determined whether %s or %s has the current data; "+
		"wait for that host, or check both and run 'virtlvm command resolve ID'", cmd.Executor, disk.Volume, disk.Dest)
}

// awaitingStart is the outcome for a switch that Recover will decide.
func awaitingStart(cmd command.Command, plan movePlan) error {
	return kind.Undecided("%s became unavailable while the disks were switched; %s or an automatic restart completes or undoes the move",
		cmd.Executor, api.Advise("virtlvm guest start %s", plan.Owner.Guest))
}
