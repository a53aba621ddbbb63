package snapshot

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/definition"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/engine/activation"
)

// Recover is the deps.IntentRecovery of the snapshot commands. It copies no data, because a guest is waiting to start.
//
// Steps:
//  1. Lock the record. Stop if no operation is pending, or if the guest runs.
//  2. Complete or undo a create or revert. That is all for those.
//  3. For a deletion, end its current step: complete a commit whose base the guest may have written, and undo any other.
//  4. Store the deletion without a current step.
//  5. If no step is left and no garbage must be zeroed, finish the deletion. Otherwise remove its intent, and warn that the
//     snapshot still exists.
//
// Commit point: none of its own. The commit point of the interrupted operation decides between completing and undoing it.
//
// After a crash: the intent stays in the record until the guest's disks are consistent, and each step does only what is missing.
// The next start of the guest, on any host, repeats the recovery.
func Recover(ctx context.Context, d deps.Deps, work activation.Owner, _ *record.Intent) error {
	k := base{d}
	name := work.Guest
	if dom, _ := k.Local().Definition("", work.Guest); dom != nil { //nolint:errcheck // otherwise the record suffices
		name = dom.Name
	}

	guest, err := k.load(ctx, name)
	if err != nil {
		return err
	}
	if err := k.lock(ctx, work.Key, guest); err != nil {
		return err
	}
	if guest.Pending == nil || guest.running {
		return nil
	}

	if guest.Pending.Op != chain.Delete {
		_, err := k.completeOrUndo(ctx, guest)
		return err
	}

	m := &merger{
		deletion: deletion{k},
		guest:    guest,
		cmd:      &kind.Attempt{Command: command.Command{Key: work.Key}},
		plan:     deletePlan{SnapshotDeleteArgs: api.SnapshotDeleteArgs{Guest: guest.Guest, Name: guest.Pending.Snapshot}},
	}
	if err := m.restore(); err != nil {
		return err
	}
	return m.recoverDeletion(ctx)
}

// recoverDeletion ends the current step, and then the deletion.
func (m *merger) recoverDeletion(ctx context.Context) error {
	if m.Commits() {
		if err := m.endStep(ctx); err != nil {
			return err
		}
	}
	m.mergeState = mergeState{}
	if err := m.store(ctx); err != nil {
		return err
	}

	m.ZeroFirst = m.ZeroFirst.Pinned() // the run below must not begin to erase
	mustErase := slices.ContainsFunc(m.guest.Garbage, func(layer chain.Layer) bool { return m.ZeroFirst(ctx, managedlv.VGOf(layer.Volume)) })
	hasSteps := len(m.guest.Deletion(m.plan.Name)) > 0
	if !hasSteps && !mustErase {
		ended := m.run(ctx)
		if kind.OutcomeOf(ended) == command.NotYet {
			return ended
		}
		return nil // the start is not concerned with the result of the deletion
	}

	api.Warn(ctx, api.WarnRecovered, "", "snapshot %q of guest %s still exists; repeat %s",
		m.plan.Name, m.guest.Guest, api.Advise("virtlvm snapshot delete %s %s", m.guest.Guest, m.plan.Name))
	m.guest.Pending = nil
	return m.save(ctx, m.guest)
}

// endStep completes a commit whose base the guest may have written, and undoes any other.
func (m *merger) endStep(ctx context.Context) error {
	if m.stage() == stepApplied {
		return m.promote(ctx)
	}

	if err := m.hold(ctx, m.Top); err != nil {
		return err
	}
	if err := m.undoZeroing(ctx); err != nil {
		return err
	}

	if m.guest.Writable(m.Top.Path) {
		return m.endTopImageCommit(ctx)
	}
	return m.undoRelink(ctx)
}

// endTopImageCommit ends the commit of a disk's top image, which the deletion may have tagged as superseded. It completes
// the step if a definition shows a pivot, and otherwise removes that tag.
func (m *merger) endTopImageCommit(ctx context.Context) error {
	top, err := m.requireVolume(ctx, m.Top)
	if err != nil {
		return err
	}
	taggedByDeletion := m.Binding && top.HasTag(model.TagSuperseded) && !slices.Contains(m.Inherited, model.TagSuperseded)
	if !taggedByDeletion {
		return nil
	}

	pivotIsRecorded, lookupErr := m.pivotIsRecorded(ctx)
	if pivotIsRecorded || m.registeredWithBase() {
		if err := m.apply(ctx); err != nil {
			return err
		}
		return m.promote(ctx)
	}

	// Wait for the answer of the host that has pivoted, unless it is off.
	if kind.IsTransient(ctx, lookupErr) && !m.Engine.Off(ctx, m.PivotHost) {
		return lookupErr
	}
	// Without evidence, the guest has remained paused.
	tolerate.Warn(ctx, "verify that the guest was not resumed during the interrupted merge", lookupErr)
	return m.retag(ctx, m.Top, nil, []string{model.TagSuperseded})
}

// registeredWithBase reports whether the guest is registered, and its definition has the base in place of the top layer.
func (m *merger) registeredWithBase() bool {
	dom := m.guest.dom
	return dom.HasImage(m.Base.Path) && !dom.HasImage(m.Top.Path) && m.Registry.Registered(m.guest.UUID)
}

// undoZeroing removes the space that fitRaw has added. Nothing but zeros has been written there.
func (m *merger) undoZeroing(ctx context.Context) error {
	if !m.zeroing() {
		return nil
	}
	if err := m.hold(ctx, m.Base); err != nil {
		return err
	}
	below, err := m.contentOf(ctx, m.Base)
	if err != nil {
		return err
	}

	if m.ZeroFrom < m.Size {
		originalSize := m.ZeroFrom + below.Image.Header.Keys.Length
		if err := m.Engine.Resize(ctx, m.guest.work, below.Volume, originalSize); err != nil {
			return err
		}
	}
	return m.retag(ctx, m.Base, nil, managedlv.EraseTags(below.Volume))
}

// undoRelink puts the top layer back below its overlays. A header can be ahead of the data in the base.
func (m *merger) undoRelink(ctx context.Context) error {
	for _, child := range m.guest.Children(m.Top.Path) {
		if err := m.hold(ctx, child); err != nil {
			return err
		}
		content, err := m.contentOf(ctx, child)
		if err != nil {
			return err
		}

		relinked := content.Image.Header.Backing == m.Base.Path || content.HasTag(model.TagBacking+m.Base.ID.LV)
		if !relinked {
			continue
		}
		if err := m.relink(ctx, child, m.Base, m.Top); err != nil {
			return err
		}
	}
	return m.redefine(ctx, m.guest, m.guest.Tree)
}

// catchUp corrects this host's definition of an unregistered guest after another host has completed or undone its command.
func (k base) catchUp(ctx context.Context, guest *subject) {
	if guest.running || k.Registry.Registered(guest.UUID) {
		return
	}
	if err := k.observe(ctx, guest); err != nil || guest.outdated == "" {
		return
	}

	if err := k.redefineHere(ctx, guest); err != nil {
		api.Warn(ctx, api.WarnNotUpdated, k.Host, "the definition on %s is outdated (%v); run %s",
			k.Host, err, api.Advise("virtlvm snapshot repair %s", guest.Guest))
	}
}

// redefineHere points the definition on this host at the active layers.
func (k base) redefineHere(ctx context.Context, guest *subject) error {
	change, err := k.layerChange(ctx, guest, guest.Tree)
	if err != nil {
		return err
	}
	return k.edit(ctx, guest, definition.Switch(change).Tentative())
}
