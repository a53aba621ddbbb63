package snapshot

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/chain"
)

// merger performs the steps of a deletion while the record is locked.
//
// A commit changes only the parts of the base that the top layer hides. The top layer therefore stays valid, and any
// host can repeat the commit, until the record says that the step is applied. The guest does not write the base
// before then.
type merger struct {
	deletion
	mergeState
	s    *subject
	c    command.Command
	plan deletePlan
}

// errMerging means that the deletion continues with the next call of Finish.
var errMerging = deps.Undetermined("the merge is in progress")

const partlyDeleted = "it is partly deleted (finish with 'virtlvm snapshot delete')"

func (m *merger) run(ctx context.Context) (command.Verdict, error) {
	if doc := m.s.Pending.Merge; len(doc) > 0 {
		if err := deps.DecodeArgs(doc, &m.mergeState); err != nil {
			return m.plan.failure(err, "; if a newer release began the deletion, upgrade virtlvm on this host"), nil
		}
	}
	if err := m.checkHolds(ctx); err != nil {
		return command.Verdict{}, err
	}
	err := m.advance(ctx)
	if deps.Retryable(ctx, err) {
		return command.Verdict{}, err
	}
	if err != nil {
		return m.abandon(ctx, err)
	}
	m.s.Forget(m.plan.Name)
	m.s.Pending = nil
	if err := m.disown(ctx); err != nil {
		return command.Verdict{}, err
	}
	note, err := m.tidyUp(ctx, m.s)
	return m.plan.success(strings.Join(m.Notes, "") + note), err
}

// checkHolds discards the current attempt if others may have had access to the layers. If the guest has started or
// stopped, it releases the holds, because only those of a stopped guest prevent its start.
func (m *merger) checkHolds(ctx context.Context) error {
	if m.s.running && len(m.Engine.HoldsBy(model.CommandOwner(m.c.Key, ""))) > 0 || !m.s.running && m.s.work.Guest != "" {
		_, err := deps.ReleaseHolds(ctx, m.Engine, m.c.Key)
		return cmp.Or(err, errMerging)
	}
	if !m.Commits() || m.Applied {
		return nil
	}
	top, _, err := m.volumeOf(ctx, m.Top)
	if err != nil {
		return err
	}
	if held, err := m.HeldExclusively(ctx, m.s.work, top); held || err != nil {
		return err
	}
	m.Job, m.BlockJob, m.Binding = "", false, m.Binding || !m.s.Writable(m.Top.Path) // QEMU may have updated a header
	return m.store(ctx)
}

func (m *merger) advance(ctx context.Context) (err error) {
	for err == nil {
		switch steps := m.s.Deletion(m.plan.Name); {
		case m.Applied:
			err = m.tidy(ctx)
		case m.Commits():
			err = m.commit(ctx)
		case len(steps) == 0:
			return m.collectEarly(ctx) // while the tree still has the active layers
		default:
			err = m.begin(ctx, steps[0])
		}
	}
	return err
}

func (m *merger) begin(ctx context.Context, step chain.Step) error {
	if err := m.cancelled(); err != nil {
		return err
	}
	if step.Commits() {
		top, err := m.requireVolume(ctx, step.Top)
		m.Step, m.Inherited = step, slices.DeleteFunc([]string{model.TagSuperseded, model.TagModified, model.TagReplaced + m.s.UUID, model.TagDetached + m.s.UUID}, func(tag string) bool { return !top.HasTag(tag) })
		if m.s.Writable(step.Top.Path) && top.Frozen() && !top.HasTag(model.TagSuperseded) { // its overlay has been flattened
			m.Inherited = append(m.Inherited, model.TagSuperseded)
		}
		return err
	}
	if err := m.recheck(ctx, step); err != nil {
		return err
	}
	m.Step = step
	return m.apply(ctx)
}

// recheck is checkStep, except that an unreachable host fails the command instead of delaying it.
func (m *merger) recheck(ctx context.Context, step chain.Step) error {
	if err := m.checkStep(ctx, m.s, step, m.PivotHost != "" || m.Binding); err != nil {
		return deps.InUse("%v", err)
	}
	return nil
}

func (m *merger) cancelled() error {
	if m.c.Cancelled != "" {
		return deps.InUse("it was cancelled: %s", m.c.Cancelled)
	}
	return nil
}

func (m *merger) store(ctx context.Context) (err error) {
	if m.s.Pending.Merge, err = json.Marshal(m.mergeState); err == nil {
		err = m.save(ctx, m.s)
	}
	if err != nil { // continue from what is stored
		return deps.Undetermined("%v", err)
	}
	return nil
}

// invalidate stores the state and marks the snapshot as damaged. It precedes any write to its layers.
func (m *merger) invalidate(ctx context.Context) error {
	m.s.Find(m.plan.Name).Damage = partlyDeleted
	return m.store(ctx)
}

// hold acquires layers exclusively.
func (m *merger) hold(ctx context.Context, layers ...chain.Layer) error {
	for _, l := range layers {
		if _, err := deps.AcquirePlanned(ctx, m.Engine, m.s.work, l.Volume, l.ID, model.RoleMirror); err != nil {
			return err
		}
	}
	return nil
}

func (m *merger) retag(ctx context.Context, l chain.Layer, add, del []string) error {
	v, found, err := m.volumeOf(ctx, l)
	if !found {
		return err
	}
	return m.Engine.Retag(ctx, m.s.work, v, add, del)
}

// commit advances a step until it is applied or a job is running.
func (m *merger) commit(ctx context.Context) error {
	if m.Job == "" && !m.BlockJob {
		if err := m.hold(ctx, append(m.s.Children(m.Top.Path), m.Top, m.Base)...); err != nil {
			return err
		}
	}
	if _, depth := m.liveDisk(); depth >= 0 {
		return m.commitLive(ctx)
	}
	return m.commitOffline(ctx)
}

func (m *merger) note(text string) {
	if !slices.Contains(m.Notes, text) {
		m.Notes = append(m.Notes, text)
	}
}

// disown turns the layers that no snapshot needs into ordinary volumes.
func (m *merger) disown(ctx context.Context) error {
	for path, l := range m.s.Layers {
		if l.Foreign || !m.s.Disown(path) && len(m.s.Snapshots) > 0 {
			continue
		}
		if overlays := m.s.Children(path); len(overlays) > 1 {
			m.note(fmt.Sprintf("; %s remains the backing image of %s and %s; make them independent with 'virtlvm volume flatten'", l.Volume, overlays[0].Volume, overlays[1].Volume))
		}
		if err := m.retag(ctx, l, nil, []string{model.TagLayer + m.s.UUID, model.TagModified}); err != nil {
			return err
		}
	}
	return nil
}

// abandon ends a failed deletion. If the tree still describes the layers, other commands are admitted again.
func (m *merger) abandon(ctx context.Context, why error) (command.Verdict, error) {
	if m.Commits() && !m.Applied {
		if err := m.stopJobs(ctx); err != nil {
			return command.Verdict{}, err
		}
	}
	if m.Binding || m.ZeroFrom > 0 {
		return m.plan.failure(why, "; no data was lost, but the guest may not start until you repeat the command"), m.store(ctx)
	}
	note := "; the snapshot is intact"
	if m.s.Find(m.plan.Name).Damage != "" {
		note = "; the guest's data is intact, but it can no longer be reverted to this snapshot: repeat the command"
	}
	m.s.Pending = nil
	return m.plan.failure(why, note), m.save(ctx, m.s)
}
