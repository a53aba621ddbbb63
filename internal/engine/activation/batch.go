package activation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"virtlvm/internal/base/batch"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/journal"
	"virtlvm/internal/san/lvm"
)

// maxBatch is the number of volumes at which a batch admits no further request. It keeps one lvchange well within
// the hook's deadline.
const maxBatch = 64

// member is one guest's or command's part of a batch. Each succeeds or fails as a whole, independently of the others.
type member struct {
	Request
	cause *executor.Cause
	needs []model.Need // of an acquisition
	holds []model.Hold // of a conversion for a migration

	acquired []Acquired
	wanting  map[model.LockMode][]model.Volume // volumes that need an lvchange
	change   journal.HoldChange                // not journalled yet
	err      error
}

func newMember(ctx context.Context, r Request) *member {
	return &member{Request: r, cause: executor.CauseOf(ctx), wanting: map[model.LockMode][]model.Volume{}}
}

// submit queues a member and returns when its batch has run. The batch is taken as late as possible: when the VG is
// locked and observed.
func (lp *LockdProtocol) submit(ctx context.Context, q *batch.Queue[*member], vg string, m *member, run func(context.Context, string, []*member, inventory.Observation)) error {
	defer lp.Queues.Watch(ctx, vg)()
	err := q.Do(ctx, lp.Resumed, vg, m, func(take batch.Take[*member]) error {
		unlock, err := lp.Queues.Lock(ctx, vg)
		if err != nil {
			return err
		}
		defer unlock()
		// Run to completion even if a hook has exited; its caller then rolls back.
		ctx := context.WithoutCancel(ctx)
		before, err := lp.Observer.Reuse(ctx, vg, m.Observed)
		members := take(func(members []*member, next *member) bool { return compatible(members, next, before) })
		if err == nil {
			run(ctx, vg, members, before)
		}
		return err
	})
	return cmp.Or(err, m.err)
}

// compatible reports whether a member can join a batch. Members may have a lock in common only if all of them read
// the volume and it needs no conversion: then rolling one back cannot affect another.
func compatible(members []*member, next *member, before inventory.Observation) bool {
	size := 0
	for _, m := range members {
		if size += len(m.needs) + len(m.holds); size >= maxBatch || m.Owner == next.Owner {
			return false
		}
		for _, a := range m.needs {
			if slices.ContainsFunc(next.needs, func(b model.Need) bool { return contend(a, b, before) }) {
				return false
			}
		}
	}
	return true
}

func contend(a, b model.Need, before inventory.Observation) bool {
	if a.Volume.LockLV != b.Volume.LockLV {
		return false
	}
	state := before.OfVolume(a.Volume)
	bothShare := a.Mode() == model.ModeSH && b.Mode() == model.ModeSH
	needsNoConversion := state.Is(model.ModeOff) || state.Is(model.ModeSH)
	return !bothShare || !needsNoConversion
}

// each applies a step to the members that have not failed, on behalf of each one's cause.
func each(ctx context.Context, members []*member, step func(context.Context, *member) error) {
	for _, m := range members {
		if m.err == nil {
			m.err = step(executor.WithCause(ctx, m.cause), m)
		}
	}
}

// lockChange is an activation or a conversion.
type lockChange struct {
	kind     string // for the journal
	mode     model.LockMode
	sequence int64 // see lvm.IfUnchanged
}

// lvchange brings the volumes that the members want in a mode to that mode, with one command. LVM continues after a
// volume that it refuses, so only the members that need that volume fail. It reports whether LVM has skipped any volume
// because of the sequence number, which fails no member.
func (lp *LockdProtocol) lvchange(ctx context.Context, c lockChange, members []*member) (skipped bool) {
	mode := c.mode
	if len(members) > 1 { // the executor would refuse all of them for the sake of one
		each(ctx, members, func(ctx context.Context, m *member) error { return lp.Executor.MayLock(ctx, mode, m.wanting[mode]) })
	}
	members = slices.DeleteFunc(slices.Clone(members), func(m *member) bool { return m.err != nil || len(m.wanting[mode]) == 0 })
	if len(members) == 0 {
		return false
	}
	vols, change := combine(members, mode)
	ctx = executor.WithCause(ctx, members[0].cause)
	var after *inventory.Observation
	cmd := lvm.IfUnchanged(lvm.ActivateCmd(mode, model.Names(vols)...), c.sequence)
	e, err := lp.Executor.Begin(batchCause(ctx, members), c.kind, cmd, vols, change, executor.Journalled)
	if err == nil {
		after, skipped, err = lp.readBack(ctx, e, c, vols)
	}
	if skipped {
		return true
	}
	each(ctx, members, func(ctx context.Context, m *member) error {
		if err != nil {
			return err
		}
		wrong := slices.DeleteFunc(slices.Clone(m.wanting[mode]), func(v model.Volume) bool { return after.OfVolume(v).Is(mode) })
		switch {
		case len(wrong) == 0:
			return lp.Verifier.refuseReadOnly(ctx, m.wanting[mode], *after)
		case len(members) == 1 || heldElsewhere(e.Err, wrong[0]):
			return lp.Verifier.explain(ctx, e, wrong, *after)
		}
		// The error may be about another member's volume.
		skipped = lp.lvchange(ctx, c, []*member{m}) || skipped
		return m.err
	})
	return skipped
}

// readBack is Verifier.compare, except that a condition which has not held is no failure.
func (lp *LockdProtocol) readBack(
	ctx context.Context, e *executor.Effect, c lockChange, vols []model.Volume,
) (after *inventory.Observation, skipped bool, err error) {
	if c.sequence == 0 || e.Err != nil {
		after, _, err = lp.Verifier.compare(ctx, e, c.mode, vols)
		return after, false, err
	}
	now, err := lp.Observer.Observe(ctx)
	if err != nil {
		lp.Executor.Finish(ctx, e, false, "cannot verify the result: "+err.Error())
		return nil, false, err
	}
	outcome := now.Describe(vols)
	skipped = slices.ContainsFunc(vols, func(v model.Volume) bool { return !now.OfVolume(v).Is(c.mode) })
	if skipped {
		outcome += "; the volume group is listed again, because it may have changed"
	}
	lp.Executor.Finish(ctx, e, true, outcome)
	return &now, skipped, nil
}

// combine collects the members' volumes, each once, and takes over their journal changes.
func combine(members []*member, mode model.LockMode) (vols []model.Volume, change journal.HoldChange) {
	for _, m := range members {
		for _, v := range m.wanting[mode] {
			if !slices.ContainsFunc(vols, func(o model.Volume) bool { return o.ID == v.ID }) {
				vols = append(vols, v)
			}
		}
		change.Put = append(change.Put, m.change.Put...)
		change.Delete = append(change.Delete, m.change.Delete...)
		change.Steps = append(change.Steps, m.change.Steps...)
		m.change = journal.HoldChange{}
	}
	return vols, change
}

// batchCause attributes a command to the first member, and counts the others.
func batchCause(ctx context.Context, members []*member) context.Context {
	if len(members) == 1 {
		return ctx
	}
	first := members[0].cause
	return executor.WithCause(ctx, &executor.Cause{Text: fmt.Sprintf("%s and %d more", first.Text, len(members)-1), HookCall: first.HookCall})
}

func heldElsewhere(err error, v model.Volume) bool {
	reported, ok := errors.AsType[*lvm.Error](err)
	if !ok {
		return false
	}
	f, ok := reported.Of(v.Name())
	return ok && f.Kind == lvm.HeldElsewhere
}
