package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/batch"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/journal"
	"virtlvm/internal/san/lvm"
)

// tagging is a request to add and delete tags.
type tagging struct {
	request
	add, del []string
}

func (t *tagging) sameChange(other *tagging) bool {
	return slices.Equal(t.add, other.add) && slices.Equal(t.del, other.del)
}

// Retag adds and deletes tags of a volume. It is idempotent.
func (ed *Editor) Retag(ctx context.Context, w activation.Owner, v model.Volume, add, del []string) error {
	return ed.RetagAll(ctx, w, []model.Volume{v}, add, del)
}

// RetagAll is Retag for many volumes, with one lvchange per VG. After an error, some of them may be tagged. Commands that
// wait for the same VG share their listings, and also the lvchange if their tags are the same.
func (ed *Editor) RetagAll(ctx context.Context, w activation.Owner, vols []model.Volume, add, del []string) error {
	ctx = w.Context(ctx)
	for _, group := range byVG(vols) {
		if err := submit(ctx, ed, &ed.taggings, &tagging{newRequest(ctx, group), add, del}, ed.tagBatch); err != nil {
			return err
		}
	}
	return nil
}

// ChangeTags is Retag outside of a command.
func (ed *Editor) ChangeTags(ctx context.Context, v model.Volume, add, del []string) error {
	return ed.ChangeTagsInVG(ctx, []model.Volume{v}, add, del)
}

// ChangeTagsInVG is ChangeTags for one or more volumes of a VG. A guest may be waiting, so it does not queue behind commands.
func (ed *Editor) ChangeTagsInVG(ctx context.Context, vols []model.Volume, add, del []string) error {
	var alone batch.Queue[*tagging]
	return submit(ctx, ed, &alone, &tagging{newRequest(ctx, vols), add, del}, ed.tagBatch)
}

// tagBatch runs one lvchange for each different change, and then reads all of them back. The caller holds the VG lock.
func (ed *Editor) tagBatch(ctx context.Context, members []*tagging) {
	for _, m := range members {
		m.vols, _, m.err = ed.untagged(ctx, m)
	}

	type run struct {
		effect  *executor.Effect
		members []*tagging
	}
	var runs []run
	for waiting := pending(members); len(waiting) > 0; {
		first := waiting[0]
		alike := slices.DeleteFunc(slices.Clone(waiting), func(m *tagging) bool { return !m.sameChange(first) })
		waiting = slices.DeleteFunc(waiting, first.sameChange)
		e, err := ed.lvchangeTags(onBehalfOf(ctx, alike), volumesOf(alike), first.add, first.del)
		if err == nil {
			runs = append(runs, run{e, alike})
			continue
		}
		for _, m := range alike {
			m.err = err
		}
	}

	for _, r := range runs {
		ed.verifyTags(ctx, r.effect, r.members)
	}
	for _, r := range runs {
		for _, m := range r.members {
			mayBeAnothersFault := m.err != nil && len(r.members) > 1 && !r.effect.TimedOut() && !lvm.MayBeContended(r.effect.Err)
			if mayBeAnothersFault {
				ed.tagBatch(ctx, []*tagging{m})
			}
		}
	}
}

func (ed *Editor) lvchangeTags(ctx context.Context, vols []model.Volume, add, del []string) (*executor.Effect, error) {
	if err := ed.Queues.Check(vols[0].VG); err != nil { // an earlier program of the batch may hang
		return nil, err
	}
	return ed.Executor.Begin(ctx, "tag", lvm.TagAllCmd(model.Names(vols), add, del), vols, journal.HoldChange{}, executor.Journalled)
}

// verifyTags reads back what one lvchange has done, and journals that.
func (ed *Editor) verifyTags(ctx context.Context, e *executor.Effect, members []*tagging) {
	var states []string
	done := true
	for _, m := range members {
		rest, state, err := ed.untagged(ctx, m)
		states = append(states, state...)
		if err == nil && len(rest) == 0 {
			continue
		}
		done = false
		err = cmp.Or(e.Err, err, errors.New("LVM reported success, but the tags were not updated"))
		m.err = api.WrapError(executor.KindOf(err), fmt.Sprintf("cannot tag %s: %v", strings.Join(model.Names(m.vols), ", "), err), err)
	}
	ed.Executor.Finish(ctx, e, done, strings.Join(states, "; "))
}

// untagged returns the volumes of a request that still need its change, and describes the tags of each.
func (ed *Editor) untagged(ctx context.Context, t *tagging) (rest []model.Volume, state []string, _ error) {
	for _, v := range t.vols {
		now, err := ed.reread(ctx, v)
		if err != nil {
			return nil, state, err
		}
		state = append(state, strings.TrimSpace(v.Name()+" tagged "+strings.Join(now.Tags, ",")))
		lacksTag := slices.ContainsFunc(t.add, func(tag string) bool { return !now.HasTag(tag) })
		if lacksTag || slices.ContainsFunc(t.del, now.HasTag) {
			rest = append(rest, v)
		}
	}
	return rest, state, nil
}
