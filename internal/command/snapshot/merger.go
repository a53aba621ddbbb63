package snapshot

import (
	"context"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/chain"
)

// merger performs the steps of a deletion while the record is locked. Each step discards a layer, or commits a top layer
// into the base below it. merge_live.go and merge_offline.go describe the two protocols of a commit.
//
// A commit changes only the parts of the base that the top layer hides. The top layer therefore stays valid, and any
// host can repeat the commit, until the record says that the step is applied. The guest does not write the base
// before then.
//
// Steps:
//  1. Start stores the intent, chain.Pending.
//  2. Take the next step from the tree, and check it. If it commits, copy the data and redirect the readers of the top layer.
//  3. Apply the step: store the tree with the top layer as garbage, and mergeState.Applied.
//  4. After a commit, give the base the tags and the role of the top layer.
//  5. Clear the stored state, dispose of the garbage, and continue with 2 while the tree yields a step.
//  6. Untag the layers that no snapshot needs, and store the tree without the snapshot and the intent.
//
// Commit point: each step has its own, the write of the record in 3. The snapshot is lost earlier: it is marked as damaged
// before the first write of data to its layers.
//
// After a crash: the guest has all its data, in the top layer before the commit point and in the base after it. When the
// daemon returns, Finish continues from the record. If the host stays down, a repeated deletion on any host takes over the
// intent, or Recover completes or undoes the current step before the guest's next start.
type merger struct {
	deletion
	mergeState
	guest *subject
	cmd   *kind.Attempt
	plan  deletePlan
}

// errMerging means that the deletion continues with the next call of Finish.
var errMerging = refuse.Undetermined("the merge is in progress")

// run advances the deletion as far as it can without waiting. It returns errMerging while a job is running.
func (m *merger) run(ctx context.Context) error {
	if err := m.restore(); err != nil {
		m.cmd.Note("if a newer release began the deletion, upgrade virtlvm on this host")
		return m.plan.failure(err)
	}
	if err := m.checkHolds(ctx); err != nil {
		return err
	}

	m.cmd.Committed() // the steps themselves heed a cancellation, at the points where the layers are consistent
	err := m.advance(ctx)
	if m.cmd.Retries(ctx, err) {
		return err
	}
	if err != nil {
		return m.abandon(ctx, err)
	}

	m.guest.Forget(m.plan.Name)
	m.guest.Pending = nil
	if err := m.disown(ctx); err != nil {
		return err
	}
	notes, err := m.tidyUp(ctx, m.guest)
	if err != nil {
		return err
	}
	addNotes(m.cmd, notes)
	return m.plan.successWith(m.Notes)
}

// checkHolds discards the current attempt if others may have had access to the layers. If the guest has started or
// stopped, it releases the holds, because only those of a stopped guest prevent its start.
func (m *merger) checkHolds(ctx context.Context) error {
	if m.guestStartedOrStopped() {
		if err := m.releaseHolds(ctx, m.cmd.Key); err != nil {
			return err
		}
		return errMerging
	}
	if m.stage() != stepCommitting {
		return nil
	}

	top, _, err := m.volumeOf(ctx, m.Top)
	if err != nil {
		return err
	}
	held, err := m.Locking().HeldExclusively(ctx, m.guest.work, top)
	if err != nil || held {
		return err
	}

	m.Job = ""
	m.BlockJob = false
	if !m.guest.Writable(m.Top.Path) { // QEMU may have updated the header of an overlay
		m.Binding = true
	}
	return m.store(ctx)
}

// guestStartedOrStopped reports whether the command has holds from a time when the guest was in the other state. The owner
// of its holds names the guest only if that was running.
func (m *merger) guestStartedOrStopped() bool {
	if m.guest.running {
		return len(m.Engine.HoldsBy(model.CommandOwner(m.cmd.Key, ""))) > 0
	}
	return m.guest.work.Guest != ""
}

// advance performs steps until none is left, one fails, or a job is running.
func (m *merger) advance(ctx context.Context) error {
	for {
		var err error
		switch m.stage() {
		case betweenSteps:
			steps := m.guest.Deletion(m.plan.Name)
			if len(steps) == 0 {
				return m.collectEarly(ctx) // while the tree still has the active layers
			}
			err = m.begin(ctx, steps[0])
		case stepCommitting:
			err = m.commit(ctx)
		case stepApplied:
			err = m.tidy(ctx)
		}
		if err != nil {
			return err
		}
	}
}

// begin makes a step the current one. A step that only discards a layer is applied at once.
func (m *merger) begin(ctx context.Context, step chain.Step) error {
	if err := m.checkNotCancelled(); err != nil {
		return err
	}

	if !step.Commits() {
		if err := m.recheck(ctx, step); err != nil {
			return err
		}
		m.Step = step
		return m.apply(ctx)
	}

	top, err := m.requireVolume(ctx, step.Top)
	if err != nil {
		return err
	}
	m.Step = step
	m.Inherited = m.inheritedTags(top)
	return nil
}

// inheritedTags returns the tags that mark the content of the top layer as outdated, and that the base gets with that content.
func (m *merger) inheritedTags(top model.Volume) []string {
	uuid := m.guest.UUID
	var tags []string
	for _, tag := range []string{model.TagSuperseded, model.TagModified, model.TagReplaced + uuid, model.TagDetached + uuid} {
		if top.HasTag(tag) {
			tags = append(tags, tag)
		}
	}

	overlayWasFlattened := m.guest.Writable(m.Top.Path) && top.Frozen()
	if overlayWasFlattened && !top.HasTag(model.TagSuperseded) {
		tags = append(tags, model.TagSuperseded)
	}
	return tags
}

// recheck checks a step again under the locks. An unreachable host now fails the command instead of delaying it.
func (m *merger) recheck(ctx context.Context, step chain.Step) error {
	switching := m.pivotBegun() || m.Binding
	if err := m.checkStep(ctx, m.guest, step, switching); err != nil {
		return refuse.InUse("%v", err)
	}
	return nil
}

func (m *merger) checkNotCancelled() error {
	if m.cmd.Cancelled != "" {
		return refuse.InUse("%s", m.cmd.Cancellation())
	}
	return nil
}

// hold acquires layers exclusively.
func (m *merger) hold(ctx context.Context, layers ...chain.Layer) error {
	for _, layer := range layers {
		if _, err := managedlv.AcquirePlanned(ctx, m.Engine, m.guest.work, layer.Volume, layer.ID, model.RoleMirror); err != nil {
			return err
		}
	}
	return nil
}

// retag changes the tags of a layer, unless its volume is gone.
func (m *merger) retag(ctx context.Context, layer chain.Layer, add, remove []string) error {
	volume, found, err := m.volumeOf(ctx, layer)
	if err != nil || !found {
		return err
	}
	return m.Engine.Retag(ctx, m.guest.work, volume, add, remove)
}

// commit advances a step that copies data: through libvirt if the running guest reads the base, and otherwise with qemu-img.
func (m *merger) commit(ctx context.Context) error {
	if !m.hasAttempt() {
		layers := append(m.guest.Children(m.Top.Path), m.Top, m.Base)
		if err := m.hold(ctx, layers...); err != nil {
			return err
		}
	}

	if _, live := m.liveDisk(); live {
		return m.commitLive(ctx)
	}
	return m.commitOffline(ctx)
}

// note adds clauses to the result, once.
func (m *merger) note(clauses ...string) {
	text := storedNote(clauses...)
	if !slices.Contains(m.Notes, text) {
		m.Notes = append(m.Notes, text)
	}
}

// disown turns the layers that no snapshot needs into ordinary volumes.
func (m *merger) disown(ctx context.Context) error {
	for path, layer := range m.guest.Layers {
		if layer.Foreign {
			continue
		}
		leftTree := m.guest.Disown(path)
		if !leftTree && len(m.guest.Snapshots) > 0 {
			continue
		}

		if overlays := m.guest.Children(path); len(overlays) > 1 {
			m.note(fmt.Sprintf("%s remains the backing image of %s and %s; %s makes one independent",
				layer.Volume, overlays[0].Volume, overlays[1].Volume, api.Advise("virtlvm volume flatten %s", overlays[0].Volume)))
		}
		if err := m.retag(ctx, layer, nil, []string{model.TagLayer + m.guest.UUID, model.TagModified}); err != nil {
			return err
		}
	}
	return nil
}

// abandon ends a failed deletion. If the tree still describes the layers, other commands are admitted again.
func (m *merger) abandon(ctx context.Context, why error) error {
	if m.stage() == stepCommitting {
		if err := m.stopJobs(ctx); err != nil {
			return err
		}
	}

	mustStayPending := m.Binding || m.zeroing()
	if mustStayPending {
		if err := m.store(ctx); err != nil {
			return err
		}
		m.cmd.Note("no data was lost, but the guest may not start until you repeat the command")
		return m.plan.failure(why)
	}

	isIntact := m.guest.Find(m.plan.Name).Damage == ""
	m.guest.Pending = nil
	if err := m.save(ctx, m.guest); err != nil {
		return err
	}
	if isIntact {
		m.cmd.Note("the snapshot is intact")
	} else {
		m.cmd.Note("the guest's data is intact, but it can no longer be reverted to this snapshot: repeat the command")
	}
	return m.plan.failure(why)
}
