package snapshot

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/engine/activation"
)

// Recover is the deps.IntentRecovery of the snapshot commands. It copies no data, because a guest is waiting to start.
func Recover(ctx context.Context, d deps.Deps, w activation.Work, _ *record.Intent) error {
	k, name := base{d}, w.Guest
	if dom, _ := k.Local().Definition("", w.Guest); dom != nil { //nolint:errcheck // otherwise the record suffices
		name = dom.Name
	}
	s, err := k.load(ctx, name)
	if err == nil {
		err = k.lock(ctx, w.Key, s)
	}
	switch {
	case err != nil, s.Pending == nil, s.running:
		return err
	case s.Pending.Op != chain.Delete:
		_, err := k.settle(ctx, s)
		return err
	}
	m := &merger{deletion: deletion{k}, s: s, c: command.Command{Key: w.Key}}
	m.plan.Guest, m.plan.Name = s.Guest, s.Pending.Snapshot
	if doc := s.Pending.Merge; len(doc) > 0 {
		if err := deps.DecodeArgs(doc, &m.mergeState); err != nil {
			return err
		}
	}
	return m.recoverDeletion(ctx)
}

// recoverDeletion settles the current step, and ends the deletion.
func (m *merger) recoverDeletion(ctx context.Context) error {
	if m.Commits() {
		if err := m.settleStep(ctx); err != nil {
			return err
		}
	}
	m.mergeState = mergeState{}
	if err := m.store(ctx); err != nil {
		return err
	}
	erases := slices.ContainsFunc(m.s.Garbage, func(l chain.Layer) bool { return m.ZeroFirst(deps.VGOf(l.Volume)) })
	if len(m.s.Deletion(m.plan.Name)) == 0 && !erases {
		_, err := m.run(ctx)
		return err
	}
	api.Warn(ctx, api.WarnRecovered, "", "snapshot %q of guest %s still exists; repeat 'virtlvm snapshot delete'", m.plan.Name, m.s.Guest)
	m.s.Pending = nil
	return m.save(ctx, m.s)
}

// settleStep completes a commit whose base the guest may have written, and undoes any other.
func (m *merger) settleStep(ctx context.Context) error {
	if m.Applied {
		return m.promote(ctx)
	}
	if err := m.hold(ctx, m.Top); err != nil {
		return err
	}
	if err := m.undoZeroing(ctx); err != nil {
		return err
	}
	if !m.s.Writable(m.Top.Path) {
		return m.undoRelink(ctx)
	}
	top, err := m.requireVolume(ctx, m.Top)
	if err != nil || !m.Binding || !top.HasTag(model.TagSuperseded) || slices.Contains(m.Inherited, model.TagSuperseded) {
		return err
	}
	pivoted, unasked := m.pivoted(ctx)
	if !pivoted && (!m.s.dom.HasImage(m.Base.Path) || m.s.dom.HasImage(m.Top.Path) || !m.Registered(m.s.UUID)) {
		if deps.Retryable(ctx, unasked) && !m.Engine.Off(ctx, m.PivotHost) {
			return unasked
		}
		// Without evidence, the guest has remained paused.
		tolerate.Warn(ctx, "verify that the guest was not resumed during the interrupted merge", unasked)
		return m.retag(ctx, m.Top, nil, []string{model.TagSuperseded})
	}
	if err := m.apply(ctx); err != nil {
		return err
	}
	return m.promote(ctx)
}

// undoZeroing removes the space that fitRaw has added. Nothing but zeros has been written there.
func (m *merger) undoZeroing(ctx context.Context) error {
	if m.ZeroFrom == 0 {
		return nil
	}
	if err := m.hold(ctx, m.Base); err != nil {
		return err
	}
	below, err := m.contentOf(ctx, m.Base)
	if err == nil && m.ZeroFrom < m.Size {
		err = m.Engine.Resize(ctx, m.s.work, below.Volume, m.ZeroFrom+below.Image.Header.Keys.Length)
	}
	if err != nil {
		return err
	}
	return m.retag(ctx, m.Base, nil, deps.EraseTags(below.Volume))
}

// undoRelink puts the top layer back below its overlays. A header can be ahead of the data in the base.
func (m *merger) undoRelink(ctx context.Context) error {
	for _, child := range m.s.Children(m.Top.Path) {
		if err := m.hold(ctx, child); err != nil {
			return err
		}
		content, err := m.contentOf(ctx, child)
		if err == nil && (content.Image.Header.Backing == m.Base.Path || content.HasTag(model.TagBacking+m.Base.ID.LV)) {
			err = m.relink(ctx, child, m.Base, m.Top)
		}
		if err != nil {
			return err
		}
	}
	return m.redefine(ctx, m.s, m.s.Tree)
}

// catchUp corrects this host's definition of an unregistered guest after another host has settled its command.
func (k base) catchUp(ctx context.Context, s *subject) {
	if s.running || k.Registered(s.UUID) || k.observe(ctx, s) != nil || s.outdated == "" {
		return
	}
	change, err := k.layerChange(ctx, s, s.Tree)
	if err == nil {
		err = k.Updater().Here(ctx, change)
	}
	if err != nil {
		api.Warn(ctx, api.WarnNotUpdated, k.Host, "the definition on %s is outdated (%v); run 'virtlvm snapshot repair %s'", k.Host, err, s.Guest)
	}
}
