package snapshot

import (
	"context"
	"fmt"
	"slices"

	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/chain"
)

// switchOver follows a complete commit. It redirects everything that reads the top layer, and applies the step.
func (m *merger) switchOver(ctx context.Context) error {
	m.Binding = true
	if err := m.store(ctx); err != nil {
		return err
	}
	if m.s.Writable(m.Top.Path) {
		if err := m.retag(ctx, m.Top, []string{model.TagSuperseded}, nil); err != nil {
			return err
		}
		return m.apply(ctx)
	}
	for _, child := range m.s.Children(m.Top.Path) {
		if err := m.relink(ctx, child, m.Top, m.Base); err != nil {
			return err
		}
	}
	next := m.s.Clone()
	next.Apply(m.plan.Name, m.Step)
	if err := m.redefine(ctx, m.s, next); err != nil {
		return err
	}
	return m.apply(ctx)
}

// relink replaces the backing image of a layer. QEMU has updated the header of a layer that it has open.
func (m *merger) relink(ctx context.Context, l, from, to chain.Layer) error {
	if !m.s.running || !m.s.dom.HasImage(l.Path) {
		key, err := m.passphraseOf(ctx, l)
		if err == nil {
			err = m.Images.Rebase(ctx, l.Image, to.Path, driverOf(to), key)
		}
		if err != nil {
			return err
		}
	}
	return m.retag(ctx, l, []string{model.TagBacking + to.ID.LV}, []string{model.TagBacking + from.ID.LV})
}

func (m *merger) apply(ctx context.Context) error {
	m.s.Apply(m.plan.Name, m.Step)
	m.Applied, m.Binding = true, true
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

// collectEarly leaves it to the last collection to report what remains.
func (m *merger) collectEarly(ctx context.Context) error {
	if len(m.s.Garbage) == 0 {
		return nil
	}
	released, _, err := m.collect(ctx, m.s)
	if m.note(released); err != nil || released == "" {
		return err
	}
	return m.store(ctx)
}

// promote gives the base the role of the top layer.
func (m *merger) promote(ctx context.Context) error {
	if err := m.switcher().Resume(ctx); err != nil {
		return err
	}
	v, err := m.requireVolume(ctx, m.Base)
	if err != nil {
		return err
	}
	add, del := slices.Clone(m.Inherited), []string(nil)
	if old, tagged := v.HasTagOf(model.TagSize); tagged && old != fmt.Sprint(m.Size) {
		add, del = append(add, model.TagSize+fmt.Sprint(m.Size)), []string{model.TagSize + old}
	}
	if m.s.Writable(m.Base.Path) {
		del = append(del, model.FrozenTags()...)
		m.note(fmt.Sprintf("; %s replaces %s", m.Base.Volume, m.Top.Volume))
		if err := m.redefine(ctx, m.s, m.s.Tree); err != nil {
			return err
		}
	}
	if err := m.Engine.Retag(ctx, m.s.work, v, add, del); err != nil || !m.s.running {
		return err
	}
	if err := m.Engine.Settle(ctx, m.s.UUID); err != nil {
		return deps.Undetermined("%v", err)
	}
	return nil
}
