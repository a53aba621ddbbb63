package move

import (
	"context"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
)

// Investigate implements deps.Command. It uses tags and leases, which are the same on every host.
func (k mover) Investigate(ctx context.Context, cmd command.Command) (command.Verdict, error) {
	var plan movePlan
	if err := deps.DecodePlan(cmd, &plan); err != nil {
		return command.Verdict{}, err
	}

	switch {
	case plan.Tier == api.TierTransfer:
		return k.judgeTransfer(ctx, plan, nil)
	case plan.Tier == api.TierLightweight:
		return deps.NotYet("the definition of the guest is on %s: see 'virsh dumpxml --inactive' there", cmd.Executor), nil
	case len(plan.Disks) == 0:
		return k.investigateImages(ctx, cmd, plan)
	}
	return k.investigateDisks(ctx, cmd, plan)
}

// investigateDisks combines the verdicts of all disks. The move has succeeded only if each disk has.
func (k mover) investigateDisks(ctx context.Context, cmd command.Command, plan movePlan) (command.Verdict, error) {
	combined := command.Verdict{Outcome: command.Done}
	var reasons []string
	for _, disk := range plan.Disks {
		verdict, err := k.investigateDisk(ctx, cmd, plan, disk)
		if err != nil || verdict.Outcome == command.NotYet {
			return verdict, err
		}
		if verdict.Outcome == command.NotDone {
			combined.Outcome = command.NotDone
		}
		reasons = append(reasons, verdict.Reason)
	}
	combined.Reason = strings.Join(reasons, "; ")
	return combined, nil
}

// investigateDisk judges one disk from its tags.
func (k mover) investigateDisk(ctx context.Context, cmd command.Command, plan movePlan, disk moveDisk) (command.Verdict, error) {
	if disk.toFile() {
		return k.investigateFile(ctx, cmd, disk)
	}

	dst, err := k.observeDest(ctx, cmd.Key, disk)
	if err != nil {
		return command.Verdict{}, err
	}
	if !dst.created {
		return nothingCreated(cmd, disk), nil
	}
	if plan.running() {
		return k.investigateLive(ctx, cmd, plan, disk, dst)
	}
	return k.investigateOffline(ctx, cmd, plan, disk, dst)
}

// investigateLive judges a disk of a live move whose destination volume was created by an unavailable executor.
func (k mover) investigateLive(
	ctx context.Context, cmd command.Command, plan movePlan, disk moveDisk, dst destState,
) (command.Verdict, error) {
	if !dst.incomplete {
		return deps.Done("disk %s of guest %s is on %s%s", disk.target(), plan.Guest, disk.Dest, disk.unmarkedNote()), nil
	}
	if !dst.pivot {
		if err := k.LeftByExecutor(ctx, cmd, dst.Volume); err != nil {
			return mayBeCopying(err), nil
		}
		return deps.NotDone("cannot move %s to %s: %s became unavailable before the pivot; %s is incomplete: remove it with %s",
			disk.Volume, disk.Dest, cmd.Executor, disk.Dest, api.Advise("virtlvm volume delete %s", disk.Dest)), nil
	}

	intended, err := k.hasIntent(ctx, cmd.Key, plan)
	if err != nil {
		return command.Verdict{}, err
	}
	if intended {
		return awaitingStart(cmd, plan), nil
	}
	return deps.NotYet("%s became unavailable during the pivot, so it cannot be determined whether %s or %s has the current data; "+
		"check both, then run 'virtlvm command resolve ID'", cmd.Executor, disk.Volume, disk.Dest), nil
}

// investigateOffline judges a disk of an offline move whose destination volume was created by an unavailable executor.
func (k mover) investigateOffline(
	ctx context.Context, cmd command.Command, plan movePlan, disk moveDisk, dst destState,
) (command.Verdict, error) {
	isRenamed := disk.fromFile() && !disk.fromDevice()
	if isRenamed && dst.incomplete && dst.pivot {
		return undetermined(cmd, disk), nil // the file may exist only on the executor
	}
	src, err := k.observeSource(ctx, cmd.Key, disk)
	if err != nil {
		return command.Verdict{}, err
	}
	observed := offlineDisk{moveDisk: disk, src: src, dst: dst}
	if observed.decided() {
		return k.investigateDecided(ctx, cmd, plan, observed)
	}

	if err := k.LeftByExecutor(ctx, cmd, dst.Volume); err != nil {
		return mayBeCopying(err), nil
	}
	if dst.verified() {
		return deps.NotDone("cannot move %s to %s: %s is unavailable%s", disk.Volume, disk.Dest, cmd.Executor, disk.keptNote()), nil
	}
	return deps.NotDone("cannot move %s to %s: %s is unavailable; %s is incomplete: remove it with %s",
		disk.Volume, disk.Dest, cmd.Executor, disk.Dest, api.Advise("virtlvm volume delete %s", disk.Dest)), nil
}

// investigateDecided judges a disk whose offline move is committed.
func (k mover) investigateDecided(ctx context.Context, cmd command.Command, plan movePlan, disk offlineDisk) (command.Verdict, error) {
	intended, err := k.hasIntent(ctx, cmd.Key, plan)
	if err != nil {
		return command.Verdict{}, err
	}

	if !disk.dst.incomplete {
		return deps.Done("%s is a verified copy of %s; check the definitions of its guests on %s%s",
			disk.Dest, disk.Volume, cmd.Executor, disk.unmarkedNote()), nil
	}
	if intended {
		return awaitingStart(cmd, plan), nil
	}
	return deps.NotYet("%s became unavailable while it switched to %s, and completes the move when it returns; "+
		"until then, %s has the same data for %s",
		cmd.Executor, disk.Dest, disk.Volume, api.Advise("virtlvm volume copy %s VG/LV", disk.Volume)), nil
}

// investigateFile judges a move to a file whose executor is unavailable. Only a source volume holds evidence.
func (k mover) investigateFile(ctx context.Context, cmd command.Command, disk moveDisk) (command.Verdict, error) {
	if disk.fromFile() {
		return undetermined(cmd, disk), nil
	}
	src, err := k.observeSource(ctx, cmd.Key, disk)
	if err != nil || !src.usable() {
		return undetermined(cmd, disk), err
	}

	if err := k.LeftByExecutor(ctx, cmd, src.Volume); err != nil {
		return mayBeCopying(err), nil
	}
	return deps.NotDone("cannot move %s to %s: %s became unavailable before the guest switched; remove the incomplete %s or %s",
		disk.Volume, disk.Dest, cmd.Executor, disk.Dest, disk.Target.Part(cmd.Key).Path), nil
}

// investigateImages judges a relocation without disks by the volume that moves last. Whatever it has left, the next
// relocation continues.
func (k mover) investigateImages(ctx context.Context, cmd command.Command, plan movePlan) (command.Verdict, error) {
	reloc := plan.Relocation
	last := reloc.Record
	if last == "" {
		last = reloc.lastImage().Volume
	}

	// A record has moved once its original is gone. An image has already moved when its original is superseded.
	original, err := k.Engine.Lookup(ctx, last)
	imageIsSuperseded := reloc.Record == "" && original.HasTag(model.TagSuperseded)
	if deps.IsNotFound(err) || imageIsSuperseded {
		return deps.Done("%s has moved", last), nil
	}
	return deps.NotDone("%s became unavailable before %s had moved; repeat the command", cmd.Executor, last), err
}

// unmarkedNote ends the verdict for a disk that has moved from a block device, and is empty for any other.
func (d moveDisk) unmarkedNote() string {
	if !d.fromDevice() {
		return ""
	}
	return "; " + d.deviceLeftover()
}

// nothingCreated is the verdict for a disk whose executor has not created the destination.
func nothingCreated(cmd command.Command, disk moveDisk) command.Verdict {
	return deps.NotDone("cannot move %s to %s: %s became unavailable before it created anything", disk.Volume, disk.Dest, cmd.Executor)
}

// mayBeCopying is the verdict while the executor may still hold a volume.
func mayBeCopying(held error) command.Verdict {
	return deps.NotYet("the copy may still be running: %v", held)
}

// undetermined is the verdict for a disk whose evidence only the executor can see.
func undetermined(cmd command.Command, disk moveDisk) command.Verdict {
	return deps.NotYet("%s is unavailable, so it cannot be determined whether %s or %s has the current data; "+
		"wait for that host, or check both and run 'virtlvm command resolve ID'", cmd.Executor, disk.Volume, disk.Dest)
}

// awaitingStart is the verdict for a switch that Recover will decide.
func awaitingStart(cmd command.Command, plan movePlan) command.Verdict {
	return deps.NotYet("%s became unavailable while the disks were switched; %s or an automatic restart completes or undoes the move",
		cmd.Executor, api.Advise("virtlvm guest start %s", plan.Owner.Guest))
}
