package deletion

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/backups"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/inventory"
)

// Steps:
//  1. Start locks the guest's own volumes and its record, and repeats the survey under these locks.
//  2. It tags the volumes to be deleted as incomplete and with the command's mark. If there are none, it marks the record. If one
//     lvremove deletes them all, it only notes in the plan that they are checked, and they are marked if that lvremove fails.
//  3. Finish has a job zero the volumes if that is wanted, and removes them.
//  4. It turns the volumes that stay into ordinary ones.
//  5. It removes the definitions on all hosts, and last the record.
//  6. It records the deletion for the backups of the guest. Without that, they never expire.
//
// Commit point: step 2. Before it, a failure leaves the guest as it was. Afterwards, the command only rolls forward. The note
// counts only while the command holds the volumes. If its host fails first, the lvremove decides: it has removed all of them, or none.
//
// After a crash: the incomplete tag keeps the guest from starting on volumes that are being deleted. The executor continues when it
// returns. It has lost its locks by then, so it first checks that nobody has started or restored the guest. The definitions and
// the record go last, so if the host fails for good, the command can be repeated on any other.

// mark returns the tag with which the command with a key commits.
func (p plan) mark(key string) string { return model.TagDeleting + p.UUID + ":" + key }

// existing returns the current metadata of the selected images that still exist.
func (k deleter) existing(ctx context.Context, p plan, selected func(image) bool) ([]model.Volume, error) {
	var volumes []model.Volume
	for _, im := range p.Images {
		if !im.isManaged() || !selected(im) {
			continue
		}
		v, err := k.Engine.Lookup(ctx, im.Name)
		if err != nil && !inventory.IsGone(err) {
			return nil, err
		}
		if v.ID == im.ID {
			volumes = append(volumes, v)
		}
	}
	return volumes, nil
}

// start does steps 1 and 2.
func (k deleter) start(ctx context.Context, r *run) error {
	p := r.Plan
	w := r.Owner()
	if err := k.lockAndCompare(ctx, w, p); err != nil {
		return err
	}

	if !p.deletesVolumes() {
		writer, err := k.Records().Await(ctx, w, p.UUID, p.Guest, p.VG)
		if err != nil {
			return err
		}
		return k.Engine.Retag(ctx, w, writer.Volume, []string{p.mark(r.Key)}, nil)
	}

	doomed, err := k.existing(ctx, p, isDoomed)
	if err != nil {
		return err
	}
	if err := k.Engine.SoleUser(ctx, w, doomed...); err != nil {
		return err
	}
	if !p.removesAtOnce() {
		return k.markAll(ctx, w, p, doomed)
	}
	p.Checked = true
	return command.Amend(ctx, p)
}

// lockAndCompare fails unless a survey under the locks would destroy the same as the plan.
func (k deleter) lockAndCompare(ctx context.Context, w activation.Owner, p plan) error {
	volumes, err := k.existing(ctx, p, func(im image) bool { return im.Own })
	if err != nil {
		return err
	}
	if rec, err := k.Records().Read(ctx, p.UUID, ""); err == nil { // the survey reports an unreadable one
		volumes = append(volumes, rec.Volume)
	}
	if err := k.Engine.AcquireAll(ctx, w, volumes); err != nil {
		return err
	}

	now, err := k.survey(k.silenceJudge().Locking(ctx, w), p.query(), p.scope)
	if err != nil {
		return err
	}
	if err := k.silenceJudge().Lock(ctx, w, p.UUID, now.silent); err != nil { // also the disks that stay
		return err
	}
	hasNewRecord := now.record.VG != "" && !k.Locking().Holds(w, now.record)
	if hasNewRecord || !slices.Equal(now.destroyed(), p.destroyed()) {
		return refuse.InUse("its volumes or snapshots changed after the command was submitted; repeat the command")
	}
	return nil
}

// markAll tags volumes as being deleted, in place of any earlier deletion or erasure. The incomplete tag keeps every release from
// starting a guest from them.
func (k deleter) markAll(ctx context.Context, w activation.Owner, p plan, volumes []model.Volume) error {
	add := []string{model.TagIncomplete + w.Key, p.mark(w.Key)}
	remove := map[string]bool{}
	for _, v := range volumes {
		for _, tag := range v.Tags {
			isEarlierMark := strings.HasPrefix(tag, model.TagDeleting) || slices.Contains(managedlv.EraseTags(v), tag)
			if isEarlierMark && !slices.Contains(add, tag) {
				remove[tag] = true
			}
		}
	}
	return k.Engine.RetagAll(ctx, w, volumes, add, slices.Sorted(maps.Keys(remove)))
}

// status observes the zeroing, which is all that runs in a job.
func (k deleter) status(ctx context.Context, r *run) (command.Status, error) {
	if r.Plan.zeroes() {
		status, _ := kind.JobStatus(ctx, k.Jobs, r.Key)
		if status.State == command.Running {
			return status, nil
		}
	}
	return command.Status{State: command.Ended}, nil
}

// progress is how far a deletion has come, as far as the storage shows.
type progress int

const (
	// uncommitted means that the command has changed nothing, except that it may have created an empty record.
	uncommitted progress = iota
	// checked means that the command has held the volumes since it has checked them, and has neither marked nor removed any.
	checked
	// marked means that a volume or the record has the command's mark.
	marked
	// markRemoved means that the mark is gone with what had it, or that volumes without a mark are gone.
	markRemoved
)

// progressOf observes a deletion. remaining are the volumes that it has yet to remove. If Start has just failed, as startErr says,
// the command has removed nothing, and whatever is missing was removed by somebody else.
func (k deleter) progressOf(ctx context.Context, key string, p plan, remaining []model.Volume, startErr error) (progress, error) {
	if !p.deletesVolumes() {
		return k.progressByRecord(ctx, key, p, startErr)
	}
	if slices.ContainsFunc(remaining, func(v model.Volume) bool { return v.HasTag(p.mark(key)) }) {
		return marked, nil
	}
	someAreGone := len(remaining) < len(p.doomed())
	isReleased := func(v model.Volume) bool { return !k.Locking().Holds(activation.Owner{Key: key}, v) }
	switch {
	case startErr != nil:
		return uncommitted, nil
	case someAreGone:
		return markRemoved, nil
	case p.Checked && !slices.ContainsFunc(remaining, isReleased):
		return checked, nil
	}
	return uncommitted, nil
}

// progressByRecord is progressOf for a deletion that keeps all volumes.
func (k deleter) progressByRecord(ctx context.Context, key string, p plan, startErr error) (progress, error) {
	rec, err := k.Records().Read(ctx, p.UUID, p.VG)
	if err != nil && !errors.Is(err, record.ErrNone) {
		return uncommitted, err
	}
	if rec.Volume.HasTag(p.mark(key)) {
		return marked, nil
	}
	if startErr != nil || len(rec.Sections) > 0 {
		return uncommitted, nil
	}

	// The mark goes at the very end, after the definitions.
	_, err = k.Lookup().Identify(ctx, p.query())
	if api.KindOf(err) == api.KindNotFound {
		return markRemoved, nil
	}
	return uncommitted, err
}

// finish does steps 3 to 6. A cancellation ends its retries even after the commit point, because any host can finish the deletion.
func (k deleter) finish(ctx context.Context, r *run) error {
	p := r.Plan
	remaining, err := k.existing(ctx, p, isDoomed)
	if err != nil {
		return err
	}
	reached, err := k.progressOf(ctx, r.Key, p, remaining, r.Status.StartErr)
	if err != nil {
		return err
	}
	if reached == uncommitted {
		return k.abort(ctx, r)
	}

	missed, err := k.rollForward(ctx, r.Command, p, remaining)
	if errors.Is(err, managedlv.ErrZeroing) { // even a cancelled command waits for its job
		return err
	}
	if r.Retries(ctx, err) {
		return err
	}
	if err != nil {
		return kind.Failed("the deletion of guest %s is incomplete: %v; to finish it, repeat the command on any host", p.Guest, err)
	}

	backups.RecordDeletion(ctx, k.Deps, r.Key, p.Guest, p.UUID)
	api.WarnMissed(ctx, missed, "it removes its copy of the guest when it can")
	result := p.result()
	result.NotReached = slices.Sorted(maps.Keys(missed))
	r.SetResult(result)
	return kind.DoneWith(p.summary()...)
}

// abort ends a command that has not reached its commit point.
func (k deleter) abort(ctx context.Context, r *run) error {
	err := k.Records().RemoveIfEmpty(ctx, r.Owner(), r.Plan.UUID)
	if kind.IsTransient(ctx, err) {
		return err
	}
	reason := cmp.Or(r.Status.StartErr, errors.New("the command was interrupted; repeat it"))
	return kind.Failed("guest %s was not deleted: %v", r.Plan.Guest, reason)
}

func (k deleter) judge(ctx context.Context, r *run) error {
	p := r.Plan
	remaining, err := k.existing(ctx, p, isDoomed)
	if err != nil {
		return err
	}
	if !p.deletesVolumes() && slices.Equal(p.Hosts, []string{r.Executor}) {
		return kind.Undecided("only %s defines guest %s, and it is unavailable", r.Executor, p.Guest)
	}

	reached, err := k.progressOf(ctx, r.Key, p, remaining, nil)
	if err != nil {
		return err
	}
	if reached == uncommitted && p.removesAtOnce() {
		if err := k.Locking().LeftByExecutor(ctx, r.Command, remaining[0]); err != nil {
			return kind.Undecided("the command may still be running: %v", err)
		}
	}
	if reached == uncommitted {
		return kind.Failed("%s became unavailable before it had deleted anything of guest %s; repeat the command", r.Executor, p.Guest)
	}

	_, err = k.find(ctx, p.query())
	guestIsGone := api.KindOf(err) == api.KindNotFound
	if guestIsGone && len(remaining) == 0 {
		api.Warn(ctx, api.WarnNotUpdated, r.Executor, "%s became unavailable, and removes its copy of the guest when it returns",
			r.Executor)
		return kind.DoneWith(p.summary()...)
	}
	return kind.Failed("the deletion of guest %s is incomplete, because %s became unavailable; to finish it, repeat the command on any host",
		p.Guest, r.Executor)
}
