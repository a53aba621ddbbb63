package snapshot

import (
	"context"
	"fmt"
	"slices"

	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/chain"
)

// switchOver follows a complete commit. It redirects everything that reads the top layer, and applies the step.
func (m *merger) switchOver(ctx context.Context) error {
	m.Binding = true
	if err := m.store(ctx); err != nil {
		return err
	}

	// No guest may start from a former top image. The definitions follow in promote.
	if m.guest.Writable(m.Top.Path) {
		if err := m.retag(ctx, m.Top, []string{model.TagSuperseded}, nil); err != nil {
			return err
		}
		return m.apply(ctx)
	}

	for _, child := range m.guest.Children(m.Top.Path) {
		if err := m.relink(ctx, child, m.Top, m.Base); err != nil {
			return err
		}
	}
	next := m.guest.Clone()
	next.Apply(m.plan.Name, m.Step)
	if err := m.redefine(ctx, m.guest, next); err != nil {
		return err
	}
	return m.apply(ctx)
}

// relink replaces the backing image of an overlay, in its header and in its tags.
func (m *merger) relink(ctx context.Context, overlay, from, to chain.Layer) error {
	if !m.guest.hasOpen(overlay.Path) { // otherwise QEMU has updated the header
		passphrase, err := m.passphraseOf(ctx, overlay)
		if err != nil {
			return err
		}
		if err := m.Images.Rebase(ctx, overlay.Image, to.Path, driverOf(to), passphrase); err != nil {
			return err
		}
	}
	return m.retag(ctx, overlay, []string{model.TagBacking + to.ID.LV}, []string{model.TagBacking + from.ID.LV})
}

// apply stores the tree without the top layer. That is the commit point of a step.
func (m *merger) apply(ctx context.Context) error {
	m.guest.Apply(m.plan.Name, m.Step)
	m.Applied = true
	m.Binding = true
	return m.invalidate(ctx)
}

// tidy completes an applied step and removes its top layer, whose space the next step may need.
func (m *merger) tidy(ctx context.Context) error {
	if m.Commits() {
		if err := m.promote(ctx); err != nil {
			return err
		}
	}

	m.mergeState = mergeState{Notes: m.Notes}
	if err := m.store(ctx); err != nil {
		return err
	}
	return m.collectEarly(ctx)
}

// collectEarly disposes of the garbage between two steps. It leaves it to the last collection to report what remains.
func (m *merger) collectEarly(ctx context.Context) error {
	if len(m.guest.Garbage) == 0 {
		return nil
	}

	released, _, err := m.collect(ctx, m.guest)
	m.note(released...)
	if err != nil {
		return err
	}
	if len(released) == 0 {
		return nil
	}
	return m.store(ctx) // the note must survive until the result
}

// promote gives the base the role of the top layer.
func (m *merger) promote(ctx context.Context) error {
	if err := m.diskSwitch().Resume(ctx); err != nil {
		return err
	}
	volume, err := m.requireVolume(ctx, m.Base)
	if err != nil {
		return err
	}

	add := slices.Clone(m.Inherited)
	var remove []string
	newSize := fmt.Sprint(m.Size)
	if oldSize, tagged := volume.HasTagOf(model.TagSize); tagged && oldSize != newSize {
		add = append(add, model.TagSize+newSize)
		remove = append(remove, model.TagSize+oldSize)
	}
	if m.guest.Writable(m.Base.Path) {
		remove = append(remove, model.FrozenTags()...)
		m.note(fmt.Sprintf("%s replaces %s", m.Base.Volume, m.Top.Volume))
		if err := m.redefine(ctx, m.guest, m.guest.Tree); err != nil {
			return err
		}
	}
	if err := m.Engine.Retag(ctx, m.guest.work, volume, add, remove); err != nil {
		return err
	}

	if m.guest.running { // its holds must follow its new chain
		if err := m.Engine.SyncHolds(ctx, m.guest.UUID); err != nil {
			return refuse.Undetermined("%v", err)
		}
	}
	return nil
}
