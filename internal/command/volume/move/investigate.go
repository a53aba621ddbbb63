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
	switch plan.Tier {
	case api.TierTransfer:
		return k.judgeTransfer(ctx, plan, nil)
	case api.TierLightweight:
		return deps.NotYet("the definition of the guest is on %s: see 'virsh dumpxml --inactive' there", cmd.Executor), nil
	}
	if len(plan.Disks) == 0 {
		return k.investigateImages(ctx, cmd, plan)
	}
	return combineVerdicts(plan, func(disk moveDisk) (command.Verdict, error) { return k.investigateDisk(ctx, cmd, plan, disk) })
}

// combineVerdicts combines the verdicts of all disks. The move has succeeded only if each disk has.
func combineVerdicts(plan movePlan, judge func(moveDisk) (command.Verdict, error)) (command.Verdict, error) {
	all := command.Verdict{Outcome: command.Done}
	var texts []string
	for _, disk := range plan.Disks {
		verdict, err := judge(disk)
		if err != nil || verdict.Outcome == command.NotYet {
			return verdict, err
		}
		if verdict.Outcome == command.NotDone {
			all.Outcome = command.NotDone
		}
		texts = append(texts, verdict.Reason)
	}
	all.Reason = strings.Join(texts, "; ")
	return all, nil
}

// investigateDisk judges one disk from its tags.
func (k mover) investigateDisk(ctx context.Context, cmd command.Command, plan movePlan, disk moveDisk) (command.Verdict, error) {
	if disk.toFile() {
		return k.investigateFile(ctx, cmd, disk)
	}
	dst, err := k.observeDest(ctx, cmd.Key, disk)
	switch {
	case err != nil:
		return command.Verdict{}, err
	case !dst.created:
		return deps.NotDone("cannot move %s to %s: %s became unavailable before it created anything", disk.Volume, disk.Dest, cmd.Executor), nil
	case !plan.running():
		return k.investigateOffline(ctx, cmd, plan, disk, dst)
	case !dst.incomplete:
		return deps.Done("disk %s of guest %s is on %s", disk.target(), plan.Guest, disk.Dest), nil
	case !dst.pivot:
		if err := k.LeftByExecutor(ctx, cmd, dst.Volume); err != nil {
			return deps.NotYet("the copy may still be running: %v", err), nil
		}
		return deps.NotDone("cannot move %s to %s: %s became unavailable before the pivot; %s is incomplete: remove it with 'virtlvm volume delete %s'", disk.Volume, disk.Dest, cmd.Executor, disk.Dest, disk.Dest), nil
	}
	intended, err := k.hasIntent(ctx, cmd.Key, plan)
	if err != nil {
		return command.Verdict{}, err
	}
	if intended {
		return awaitingStart(cmd, plan), nil
	}
	return deps.NotYet("%s became unavailable during the pivot, so it cannot be determined whether %s or %s has the current data; check both, then run 'virtlvm command resolve'", cmd.Executor, disk.Volume, disk.Dest), nil
}

// investigateOffline determines the outcome for a disk whose destination was created by an unavailable executor.
func (k mover) investigateOffline(ctx context.Context, cmd command.Command, plan movePlan, disk moveDisk, dst destState) (command.Verdict, error) {
	if disk.fromFile() && dst.incomplete && dst.pivot {
		return undetermined(cmd, disk), nil // the file may exist only on the executor
	}
	src, err := k.observeSource(ctx, cmd.Key, disk)
	if err != nil {
		return command.Verdict{}, err
	}
	if (offlineDisk{disk, src, dst}).decided() {
		intended, err := k.hasIntent(ctx, cmd.Key, plan)
		if err != nil {
			return command.Verdict{}, err
		}
		if dst.incomplete && intended {
			return awaitingStart(cmd, plan), nil
		}
		if dst.incomplete {
			return deps.NotYet("%s became unavailable while it switched to %s, and completes the move when it returns; until then, %s has the same data for 'virtlvm volume copy'", cmd.Executor, disk.Dest, disk.Volume), nil
		}
		return deps.Done("%s is a verified copy of %s; check the definitions of its guests on %s", disk.Dest, disk.Volume, cmd.Executor), nil
	}
	if err := k.LeftByExecutor(ctx, cmd, dst.Volume); err != nil {
		return deps.NotYet("the copy may still be running: %v", err), nil
	}
	if dst.verified() {
		return deps.NotDone("cannot move %s to %s: %s is unavailable%s", disk.Volume, disk.Dest, cmd.Executor, disk.keptNote()), nil
	}
	return deps.NotDone("cannot move %s to %s: %s is unavailable; %s is incomplete: remove it with 'virtlvm volume delete %s'", disk.Volume, disk.Dest, cmd.Executor, disk.Dest, disk.Dest), nil
}

// investigateFile judges a move to a file whose executor is unavailable. Only a source volume holds evidence.
func (k mover) investigateFile(ctx context.Context, cmd command.Command, disk moveDisk) (command.Verdict, error) {
	if disk.fromFile() {
		return undetermined(cmd, disk), nil
	}
	src, err := k.observeSource(ctx, cmd.Key, disk)
	if err != nil || !src.exists || src.superseded {
		return undetermined(cmd, disk), err
	}
	if err := k.LeftByExecutor(ctx, cmd, src.Volume); err != nil {
		return deps.NotYet("the copy may still be running: %v", err), nil
	}
	return deps.NotDone("cannot move %s to %s: %s became unavailable before the guest switched; remove the incomplete %s or %s", disk.Volume, disk.Dest, cmd.Executor, disk.Dest, disk.Target.Part(cmd.Key).Path), nil
}

// investigateImages judges a relocation without disks. Whatever it has left, the next one continues.
func (k mover) investigateImages(ctx context.Context, cmd command.Command, plan movePlan) (command.Verdict, error) {
	last := plan.Relocation.Record
	if last == "" {
		last = plan.Relocation.Images[len(plan.Relocation.Images)-1].Volume
	}
	volume, err := k.Engine.Lookup(ctx, last)
	if deps.IsNotFound(err) || volume.HasTag(model.TagSuperseded) && plan.Relocation.Record == "" {
		return deps.Done("%s has moved", last), nil
	}
	return deps.NotDone("%s became unavailable before %s had moved; repeat the command", cmd.Executor, last), err
}

func undetermined(cmd command.Command, disk moveDisk) command.Verdict {
	return deps.NotYet("%s is unavailable, so it cannot be determined whether %s or %s has the current data; wait for that host, or check both and run 'virtlvm command resolve'", cmd.Executor, disk.Volume, disk.Dest)
}

func awaitingStart(cmd command.Command, plan movePlan) command.Verdict {
	return deps.NotYet("%s became unavailable while the disks were switched; 'virtlvm guest start %s' or an automatic restart completes or undoes the move", cmd.Executor, plan.Owner.Guest)
}
