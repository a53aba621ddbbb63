package move

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
)

// offlineDisk is a disk with the current state of its ends.
type offlineDisk struct {
	moveDisk
	src sourceState
	dst destState
}

// finishOffline commits or aborts an offline move. The commit point is the superseded tag on the first source: no
// guest can start from it afterwards, so the move must be completed. Until then, the command must have held all
// volumes exclusively without interruption. model.TagPivot distinguishes this move from another that tagged the source.
func (k mover) finishOffline(ctx context.Context, cmd command.Command, plan movePlan, status command.Status) (command.Verdict, error) {
	report, err := deps.JobResult(ctx, k.Jobs, cmd.Key)
	if err != nil {
		return command.Verdict{}, err
	}
	var disks []offlineDisk
	decided := false
	for _, disk := range plan.Disks {
		o := offlineDisk{moveDisk: disk}
		if o.dst, err = k.observeDest(ctx, cmd.Key, disk); err != nil {
			return command.Verdict{}, err
		}
		if o.src, err = k.observeSource(ctx, cmd.Key, disk); err != nil && (!disk.fromFile() || report.OK()) { // a failed job commits nothing
			return command.Verdict{}, err
		}
		if disk.toFile() && o.src.committed && !o.dst.exists {
			return disk.missingVerdict(), nil
		}
		decided = decided || o.decided()
		disks = append(disks, o)
	}
	if decided {
		return k.followDecided(ctx, cmd, plan, disks)
	}
	reason := ""
	switch {
	case !report.OK(), cmd.Cancelled != "":
		reason = deps.FailureReason(k.Jobs, cmd, report, status.Began)
	default:
		if reason, err = k.prepareCommit(ctx, cmd.Key, plan, disks); err != nil {
			return command.Verdict{}, err
		}
	}
	if reason != "" {
		return k.abortOffline(ctx, cmd, plan, disks, reason)
	}
	return k.commitOffline(ctx, cmd, plan, disks)
}

// decided reports whether the move of this disk is committed. Once the copy is complete, the source may have been
// reused or deleted.
func (o offlineDisk) decided() bool {
	if !o.dst.verified() {
		return false
	}
	return !o.dst.incomplete || o.src.committed
}

// missingVerdict is the verdict for a committed move whose destination file cannot be found.
func (d moveDisk) missingVerdict() command.Verdict {
	return deps.NotYet("%s, the copy of %s, is missing; mount its file system, or check both and run 'virtlvm command resolve'", d.Dest, d.Volume)
}

// keptNote returns the note for a verified copy whose move may have been committed. The evidence is lost if the operator
// has since deleted or overwritten the source.
func (d moveDisk) keptNote() string {
	return fmt.Sprintf("; %s was kept because it may be the only complete copy of %s: check both before you delete either", d.Dest, d.Volume)
}

// prepareCommit secures the disks and stores the intent, or returns why the move must be aborted.
func (k mover) prepareCommit(ctx context.Context, key string, plan movePlan, disks []offlineDisk) (reason string, err error) {
	if reason, err = k.secureDisks(ctx, key, plan, disks); reason != "" || err != nil {
		return reason, err
	}
	if _, err = k.storeIntent(ctx, plan.work(key), plan); err != nil && !deps.Retryable(ctx, err) {
		return err.Error(), nil
	}
	return "", err
}

// secureDisks returns a reason if a source or its copy may have been modified since the copy.
func (k mover) secureDisks(ctx context.Context, key string, plan movePlan, disks []offlineDisk) (reason string, err error) {
	for n, disk := range disks {
		for i, name := range []string{disk.Volume, disk.Dest} {
			if filepath.IsAbs(name) {
				continue
			}
			volume := []model.Volume{disk.src.Volume, disk.dst.Volume}[i]
			if volume.ID == (model.VolumeID{}) {
				return name + " was removed or replaced", nil
			}
			alone, err := k.HeldExclusively(ctx, plan.work(key), volume)
			if err != nil {
				return "", err
			}
			if !alone {
				return fmt.Sprintf("%s may have been modified after the copy because the command lost its exclusive lock (this host restarted, or the lock was released manually)", name), nil
			}
		}
		if err := k.TrimCopy(ctx, plan.work(key), disk.dst.Volume, disk.Tags); err != nil {
			return "", err
		}
		if err := k.secureFiles(ctx, key, disk.moveDisk); err != nil {
			return err.Error(), ctx.Err()
		}
		if disk.toFile() && !disk.dst.exists { // it has just got its name
			disks[n].dst = destState{exists: true, created: true, incomplete: true}
		}
	}
	return "", nil
}

// followDecided completes a committed move after a crash, provided that the remaining disks are unchanged.
func (k mover) followDecided(ctx context.Context, cmd command.Command, plan movePlan, disks []offlineDisk) (command.Verdict, error) {
	// A copy becomes complete only after all sources are superseded; some may have been deleted since.
	all := slices.ContainsFunc(disks, func(disk offlineDisk) bool {
		return disk.dst.verified() && !disk.dst.incomplete
	})
	var rest []offlineDisk
	for _, disk := range disks {
		if disk.toFile() && !disk.dst.exists {
			return disk.missingVerdict(), nil
		}
		if !disk.decided() && (!all || disk.src.exists) {
			rest = append(rest, disk)
		}
	}
	reason, err := k.secureDisks(ctx, cmd.Key, plan, rest)
	if err != nil {
		return command.Verdict{}, err
	}
	if reason != "" {
		return deps.NotYet("only some of the disks have moved, and %s; check all volumes and the guest definitions, then run 'virtlvm command resolve'", reason), nil
	}
	return k.commitOffline(ctx, cmd, plan, disks)
}

// commitOffline marks all copies as verified, supersedes all sources, and then completes each copy and updates the
// definitions.
func (k mover) commitOffline(ctx context.Context, cmd command.Command, plan movePlan, disks []offlineDisk) (command.Verdict, error) {
	work := plan.work(cmd.Key)
	for _, disk := range disks {
		if !disk.dst.incomplete {
			continue // gone, or complete already
		}
		if err := k.markPivot(ctx, work, disk.moveDisk, disk.dst); err != nil {
			return command.Verdict{}, err
		}
	}
	for _, disk := range disks {
		if !disk.dst.incomplete {
			continue // its source may be in use again
		}
		if err := k.supersede(ctx, work, disk.moveDisk, model.TagPivot+cmd.Key); err != nil {
			return command.Verdict{}, err
		}
	}
	var moved []string
	var defined redefinition
	for _, disk := range disks {
		if err := k.markComplete(ctx, work, plan, disk.moveDisk, disk.dst, &defined); err != nil {
			return command.Verdict{}, err
		}
		if err := k.retagSource(ctx, work, disk.moveDisk, nil, []string{model.TagPivot + cmd.Key}); err != nil {
			return command.Verdict{}, err
		}
		text := fmt.Sprintf("%s is a verified copy of %s", disk.Dest, disk.Volume)
		for _, user := range disk.Users {
			text += fmt.Sprintf(", and is disk %s of guest %s", user.Target, user.Guest)
		}
		moved = append(moved, text+"; "+disk.leftoverNote(cmd.Key, "is tagged"))
	}
	return defined.verdict(strings.Join(moved, "; ")), nil
}

// abortOffline removes the unverified copies.
func (k mover) abortOffline(ctx context.Context, cmd command.Command, plan movePlan, disks []offlineDisk, reason string) (command.Verdict, error) {
	notes := ""
	for _, disk := range disks {
		if disk.fromFile() {
			notes += k.sourceFile(cmd.Key, disk.moveDisk).restore(ctx)
		}
		if disk.dst.verified() && (!disk.dst.incomplete || disk.src.committed || !k.Holds(plan.work(cmd.Key), disk.src.Volume)) { // otherwise the source is intact
			notes += disk.keptNote()
			continue
		}
		note, err := k.output(plan.work(cmd.Key), disk.moveDisk).Discard(ctx)
		if err != nil {
			return command.Verdict{}, err
		}
		notes += note
	}
	return deps.NotDone("cannot move %s: %s%s", fromTo(plan.Disks), reason, notes), nil
}
