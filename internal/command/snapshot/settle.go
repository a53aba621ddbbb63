package snapshot

import (
	"context"
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/disk/storage"
)

// settle completes or undoes the pending create or revert, which any host may have begun.
//
// A running guest shows which is right. Otherwise a tag on a retired layer decides: it is set when the overlays are
// complete and before anything writes them, and the guest cannot have started from its previous disks since.
func (k base) settle(ctx context.Context, s *subject) (string, error) {
	if err := k.awaitGuest(ctx, s); err != nil {
		return "", err
	}
	old, err := k.holdRetired(ctx, s)
	if err != nil {
		return "", err
	}
	finish := k.undo
	if s.switched() || !s.running && s.Pending.Ready && (len(old) == 0 || slices.ContainsFunc(old, model.Volume.Retired)) {
		finish = k.complete
	}
	return finish(ctx, s, old)
}

// switched reports whether the guest has an overlay of the pending operation.
func (s *subject) switched() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(s.Pending.Overlays)), func(l chain.Layer) bool { return s.dom.HasImage(l.Path) })
}

// awaitGuest thaws a running guest, and observes it once libvirt has processed an abandoned request to switch.
func (k base) awaitGuest(ctx context.Context, s *subject) (err error) {
	if !s.running || !s.Pending.Ready {
		return nil
	}
	if s.Pending.Thaw {
		if err := k.Virt.Thaw(ctx, s.UUID); deps.Retryable(ctx, err) {
			return err
		} else if err != nil {
			api.Warn(ctx, api.WarnOther, "", "%v; if they are frozen, run 'virsh domfsthaw %s'", err, s.Guest)
		}
	}
	if s.switched() {
		return nil
	}
	for target := range s.Pending.Overlays {
		if _, err := k.Virt.Capacity(ctx, s.UUID, target); deps.Retryable(ctx, err) {
			return err
		}
	}
	if _, err := k.Local().Running(s.Guest); err != nil {
		return deps.Undetermined("%v", err)
	}
	s.dom, s.running, err = k.Local().Find(s.Guest)
	return err
}

// holdRetired acquires the retired layers that exist, which proves that no other host uses them.
func (k base) holdRetired(ctx context.Context, s *subject) (held []model.Volume, err error) {
	for _, path := range s.Pending.Retired {
		v, found, err := k.volumeOf(ctx, s.Layers[path])
		if found && s.running && len(k.Engine.HoldsOf(v.ID)) == 0 { // virsh has only just added it
			err = k.Engine.Settle(ctx, s.UUID)
		}
		if found && err == nil && !k.Holds(s.work, v) {
			v, err = k.Engine.Acquire(ctx, s.work, v.Name(), model.RoleWritable)
		}
		if err != nil {
			return nil, err
		}
		if found {
			held = append(held, v)
		}
	}
	return held, nil
}

func (s *subject) retiredTags() []string {
	if s.Pending.Op == chain.Revert {
		return []string{model.TagSuperseded}
	}
	return model.FrozenTags()
}

// retire tags the retired layers. It also records their format, which no definition may state after a revert.
func (k base) retire(ctx context.Context, s *subject, old []model.Volume) error {
	for _, v := range old {
		tags := append(s.retiredTags(), model.TagLayer+s.UUID)
		if described := len(deps.ContentTags(v)) > len(v.TagsWith(storage.TagLink)); !described {
			tags = append(tags, storage.Layer{Image: s.Layers[deps.Device(v.Name())].Image}.Tags()...)
		}
		if err := k.Engine.Retag(ctx, s.work, v, tags, nil); err != nil {
			return err
		}
	}
	return nil
}

func (k base) complete(ctx context.Context, s *subject, old []model.Volume) (string, error) {
	if err := k.retire(ctx, s, old); err != nil {
		return "", err
	}
	if s.running { // the guest must hold its overlays before the command releases them
		if err := k.Engine.Settle(ctx, s.UUID); err != nil {
			return "", deps.Undetermined("%v", err)
		}
	}
	change, err := k.pendingChange(ctx, s)
	if err != nil {
		return "", err
	}
	if err := k.Updater().Apply(ctx, change); err != nil {
		return "", err
	}
	dropped, err := k.attributeDropped(ctx, s)
	if err != nil {
		return "", err
	}
	next := *s
	next.Tree = s.Applied()
	if err := k.save(ctx, &next); err != nil {
		return "", err
	}
	if s.Tree = next.Tree; len(s.Garbage) == 0 {
		return dropped, nil
	}
	note, err := k.tidyUp(ctx, s)
	return dropped + note, err
}

func (k base) undo(ctx context.Context, s *subject, old []model.Volume) (string, error) {
	p := s.Pending
	p.Ready = false
	if err := k.save(ctx, s); err != nil {
		return "", err
	}
	for _, l := range p.Overlays {
		v, err := k.Engine.Lookup(ctx, l.Volume)
		if err == nil && v.HasTag(model.TagCommand+p.Command) {
			err = k.Engine.RemoveOwned(ctx, s.work, v)
		}
		if err != nil && !deps.IsNotFound(err) {
			return "", err
		}
	}
	for _, v := range old {
		tags := s.retiredTags()
		if s.Disown(deps.Device(v.Name())) {
			tags = append(tags, model.TagLayer+s.UUID)
		}
		if err := k.Engine.Retag(ctx, s.work, v, nil, tags); err != nil {
			return "", err
		}
	}
	s.Pending = nil
	return "", k.save(ctx, s)
}
