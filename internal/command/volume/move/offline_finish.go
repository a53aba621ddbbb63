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
func (k mover) finishOffline(ctx context.Context, c command.Command, p movePlan, s command.Status) (command.Verdict, error) {
	r, err := deps.JobResult(ctx, k.Jobs, c.Key)
	if err != nil {
		return command.Verdict{}, err
	}
	var disks []offlineDisk
	decided := false
	for _, d := range p.Disks {
		o := offlineDisk{moveDisk: d}
		if o.dst, err = k.dest(ctx, c.Key, d); err != nil {
			return command.Verdict{}, err
		}
		if o.src, err = k.source(ctx, c.Key, d); err != nil && (!d.fromFile() || r.OK()) { // a failed job commits nothing
			return command.Verdict{}, err
		}
		if d.toFile() && o.src.committed && !o.dst.exists {
			return d.missing(), nil
		}
		decided = decided || o.decided()
		disks = append(disks, o)
	}
	if decided {
		return k.followDecided(ctx, c, p, disks)
	}
	reason := ""
	switch {
	case !r.OK(), c.Cancelled != "":
		reason = deps.FailureReason(k.Jobs, c, r, s.Began)
	default:
		if reason, err = k.prepareCommit(ctx, c.Key, p, disks); err != nil {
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
func (o offlineDisk) decided() bool {
	if !o.dst.copied() {
		return false
	}
	return !o.dst.incomplete || o.src.committed
}

// missing is the verdict for a committed move whose destination file cannot be found.
func (d moveDisk) missing() command.Verdict {
	return deps.NotYet("%s, the copy of %s, is missing; mount its file system, or check both and run 'virtlvm command resolve'", d.Dest, d.Volume)
}

// kept returns the note for a verified copy whose move may have been committed. The evidence is lost if the operator
// has since deleted or overwritten the source.
func (d moveDisk) kept() string {
	return fmt.Sprintf("; %s was kept because it may be the only complete copy of %s: check both before you delete either", d.Dest, d.Volume)
}

// prepareCommit secures the disks and stores the intent, or returns why the move must be aborted.
func (k mover) prepareCommit(ctx context.Context, key string, p movePlan, disks []offlineDisk) (reason string, err error) {
	if reason, err = k.secure(ctx, key, p, disks); reason != "" || err != nil {
		return reason, err
	}
	if _, err = k.intend(ctx, p.work(key), p); err != nil && !deps.Retryable(ctx, err) {
		return err.Error(), nil
	}
	return "", err
}

// secure returns a reason if a source or its copy may have been modified since the copy.
func (k mover) secure(ctx context.Context, key string, p movePlan, disks []offlineDisk) (reason string, err error) {
	for n, d := range disks {
		for i, name := range []string{d.Volume, d.Dest} {
			if filepath.IsAbs(name) {
				continue
			}
			v := []model.Volume{d.src.Volume, d.dst.Volume}[i]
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
		if err := k.TrimCopy(ctx, p.work(key), d.dst.Volume, d.Tags); err != nil {
			return "", err
		}
		if err := k.secureFiles(ctx, key, d.moveDisk); err != nil {
			return err.Error(), ctx.Err()
		}
		if d.toFile() && !d.dst.exists { // it has just got its name
			disks[n].dst = destState{exists: true, created: true, incomplete: true}
		}
	}
	return "", nil
}

// followDecided completes a committed move after a crash, provided that the remaining disks are unchanged.
func (k mover) followDecided(ctx context.Context, c command.Command, p movePlan, disks []offlineDisk) (command.Verdict, error) {
	// A copy becomes complete only after all sources are superseded; some may have been deleted since.
	all := slices.ContainsFunc(disks, func(o offlineDisk) bool {
		return o.dst.copied() && !o.dst.incomplete
	})
	var rest []offlineDisk
	for _, o := range disks {
		if o.toFile() && !o.dst.exists {
			return o.missing(), nil
		}
		if !o.decided() && (!all || o.src.exists) {
			rest = append(rest, o)
		}
	}
	reason, err := k.secure(ctx, c.Key, p, rest)
	if err != nil {
		return command.Verdict{}, err
	}
	if reason != "" {
		return deps.NotYet("only some of the disks have moved, and %s; check all volumes and the guest definitions, then run 'virtlvm command resolve'", reason), nil
	}
	return k.commitOffline(ctx, c, p, disks)
}

// commitOffline marks all copies as verified, supersedes all sources, and then completes each copy and updates the
// definitions.
func (k mover) commitOffline(ctx context.Context, c command.Command, p movePlan, disks []offlineDisk) (command.Verdict, error) {
	w := p.work(c.Key)
	for _, d := range disks {
		if !d.dst.incomplete {
			continue // gone, or complete already
		}
		if err := k.markPivot(ctx, w, d.moveDisk, d.dst); err != nil {
			return command.Verdict{}, err
		}
	}
	for _, d := range disks {
		if !d.dst.incomplete {
			continue // its source may be in use again
		}
		if err := k.supersede(ctx, w, d.moveDisk, model.TagPivot+c.Key); err != nil {
			return command.Verdict{}, err
		}
	}
	var moved []string
	var defined redefinition
	for _, d := range disks {
		if err := k.markComplete(ctx, w, p, d.moveDisk, d.dst, &defined); err != nil {
			return command.Verdict{}, err
		}
		if err := k.retagSource(ctx, w, d.moveDisk, nil, []string{model.TagPivot + c.Key}); err != nil {
			return command.Verdict{}, err
		}
		text := fmt.Sprintf("%s is a verified copy of %s", d.Dest, d.Volume)
		for _, u := range d.Users {
			text += fmt.Sprintf(", and is disk %s of guest %s", u.Target, u.Guest)
		}
		moved = append(moved, text+"; "+d.leftover(c.Key, "is tagged"))
	}
	return defined.verdict(strings.Join(moved, "; ")), nil
}

// abortOffline removes the unverified copies.
func (k mover) abortOffline(ctx context.Context, c command.Command, p movePlan, disks []offlineDisk, reason string) (command.Verdict, error) {
	notes := ""
	for _, d := range disks {
		if d.fromFile() {
			notes += k.sourceFile(c.Key, d.moveDisk).restore(ctx)
		}
		if d.dst.copied() && (!d.dst.incomplete || d.src.committed || !k.Holds(p.work(c.Key), d.src.Volume)) { // otherwise the source is intact
			notes += d.kept()
			continue
		}
		note, err := k.output(p.work(c.Key), d.moveDisk).Discard(ctx)
		if err != nil {
			return command.Verdict{}, err
		}
		notes += note
	}
	return deps.NotDone("cannot move %s: %s%s", fromTo(p.Disks), reason, notes), nil
}
