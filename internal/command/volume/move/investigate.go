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
func (k mover) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	var p movePlan
	if err := deps.DecodePlan(c, &p); err != nil {
		return command.Verdict{}, err
	}
	switch p.Tier {
	case api.TierTransfer:
		return k.transferred(ctx, p, nil)
	case api.TierLightweight:
		return deps.NotYet("the definition of the guest is on %s: see 'virsh dumpxml --inactive' there", c.Executor), nil
	}
	if len(p.Disks) == 0 {
		return k.investigateImages(ctx, c, p)
	}
	return eachDisk(p, func(d moveDisk) (command.Verdict, error) { return k.investigate(ctx, c, p, d) })
}

// eachDisk combines the verdicts of all disks. The move has succeeded only if each disk has.
func eachDisk(p movePlan, judge func(moveDisk) (command.Verdict, error)) (command.Verdict, error) {
	all := command.Verdict{Outcome: command.Done}
	var texts []string
	for _, d := range p.Disks {
		v, err := judge(d)
		if err != nil || v.Outcome == command.NotYet {
			return v, err
		}
		if v.Outcome == command.NotDone {
			all.Outcome = command.NotDone
		}
		texts = append(texts, v.Reason)
	}
	all.Reason = strings.Join(texts, "; ")
	return all, nil
}

// investigate judges one disk from its tags.
func (k mover) investigate(ctx context.Context, c command.Command, p movePlan, d moveDisk) (command.Verdict, error) {
	if d.toFile() {
		return k.investigateFile(ctx, c, d)
	}
	dst, err := k.dest(ctx, c.Key, d)
	switch {
	case err != nil:
		return command.Verdict{}, err
	case !dst.created:
		return deps.NotDone("cannot move %s to %s: %s became unavailable before it created anything", d.Volume, d.Dest, c.Executor), nil
	case !p.running():
		return k.investigateOffline(ctx, c, p, d, dst)
	case !dst.incomplete:
		return deps.Done("disk %s of guest %s is on %s", d.target(), p.Guest, d.Dest), nil
	case !dst.pivot:
		if err := k.LeftByExecutor(ctx, c, dst.Volume); err != nil {
			return deps.NotYet("the copy may still be running: %v", err), nil
		}
		return deps.NotDone("cannot move %s to %s: %s became unavailable before the pivot; %s is incomplete: remove it with 'virtlvm volume delete %s'", d.Volume, d.Dest, c.Executor, d.Dest, d.Dest), nil
	}
	intended, err := k.intended(ctx, c.Key, p)
	if err != nil {
		return command.Verdict{}, err
	}
	if intended {
		return awaitingStart(c, p), nil
	}
	return deps.NotYet("%s became unavailable during the pivot, so it cannot be determined whether %s or %s has the current data; check both, then run 'virtlvm command resolve'", c.Executor, d.Volume, d.Dest), nil
}

// investigateOffline determines the outcome for a disk whose destination was created by an unavailable executor.
func (k mover) investigateOffline(ctx context.Context, c command.Command, p movePlan, d moveDisk, dst destState) (command.Verdict, error) {
	if d.fromFile() && dst.incomplete && dst.pivot {
		return undetermined(c, d), nil // the file may exist only on the executor
	}
	src, err := k.source(ctx, c.Key, d)
	if err != nil {
		return command.Verdict{}, err
	}
	if (offlineDisk{d, src, dst}).decided() {
		intended, err := k.intended(ctx, c.Key, p)
		if err != nil {
			return command.Verdict{}, err
		}
		if dst.incomplete && intended {
			return awaitingStart(c, p), nil
		}
		if dst.incomplete {
			return deps.NotYet("%s became unavailable while it switched to %s, and completes the move when it returns; until then, %s has the same data for 'virtlvm volume copy'", c.Executor, d.Dest, d.Volume), nil
		}
		return deps.Done("%s is a verified copy of %s; check the definitions of its guests on %s", d.Dest, d.Volume, c.Executor), nil
	}
	if err := k.LeftByExecutor(ctx, c, dst.Volume); err != nil {
		return deps.NotYet("the copy may still be running: %v", err), nil
	}
	if dst.copied() {
		return deps.NotDone("cannot move %s to %s: %s is unavailable%s", d.Volume, d.Dest, c.Executor, d.kept()), nil
	}
	return deps.NotDone("cannot move %s to %s: %s is unavailable; %s is incomplete: remove it with 'virtlvm volume delete %s'", d.Volume, d.Dest, c.Executor, d.Dest, d.Dest), nil
}

// investigateFile judges a move to a file whose executor is unavailable. Only a source volume holds evidence.
func (k mover) investigateFile(ctx context.Context, c command.Command, d moveDisk) (command.Verdict, error) {
	if d.fromFile() {
		return undetermined(c, d), nil
	}
	src, err := k.source(ctx, c.Key, d)
	if err != nil || !src.exists || src.superseded {
		return undetermined(c, d), err
	}
	if err := k.LeftByExecutor(ctx, c, src.Volume); err != nil {
		return deps.NotYet("the copy may still be running: %v", err), nil
	}
	return deps.NotDone("cannot move %s to %s: %s became unavailable before the guest switched; remove the incomplete %s or %s", d.Volume, d.Dest, c.Executor, d.Dest, d.Target.Part(c.Key).Path), nil
}

// investigateImages judges a relocation without disks. Whatever it has left, the next one continues.
func (k mover) investigateImages(ctx context.Context, c command.Command, p movePlan) (command.Verdict, error) {
	last := p.Relocation.Record
	if last == "" {
		last = p.Relocation.Images[len(p.Relocation.Images)-1].Volume
	}
	v, err := k.Engine.Lookup(ctx, last)
	if deps.IsNotFound(err) || v.HasTag(model.TagSuperseded) && p.Relocation.Record == "" {
		return deps.Done("%s has moved", last), nil
	}
	return deps.NotDone("%s became unavailable before %s had moved; repeat the command", c.Executor, last), err
}

func undetermined(c command.Command, d moveDisk) command.Verdict {
	return deps.NotYet("%s is unavailable, so it cannot be determined whether %s or %s has the current data; wait for that host, or check both and run 'virtlvm command resolve'", c.Executor, d.Volume, d.Dest)
}

func awaitingStart(c command.Command, p movePlan) command.Verdict {
	return deps.NotYet("%s became unavailable while the disks were switched; 'virtlvm guest start %s' or an automatic restart completes or undoes the move", c.Executor, p.Owner.Guest)
}
