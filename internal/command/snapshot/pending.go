package snapshot

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/definition"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/rpc"
)

// completeOrUndo completes or undoes the pending create or revert, which any host may have begun. It returns notes for the result.
func (k base) completeOrUndo(ctx context.Context, guest *subject) ([]string, error) {
	if err := k.awaitGuest(ctx, guest); err != nil {
		return nil, err
	}
	retired, err := k.holdRetired(ctx, guest)
	if err != nil {
		return nil, err
	}

	if guest.pastCommitPoint(retired) {
		return k.complete(ctx, guest, retired)
	}
	return nil, k.undo(ctx, guest, retired)
}

// pastCommitPoint reports whether the pending create or revert must be completed. retired are the volumes of its retired
// layers.
//
// A running guest shows which is right. Otherwise a tag on a retired layer decides: it is set when the overlays are
// complete and before anything writes them, and the guest cannot have started from its previous disks since.
func (s *subject) pastCommitPoint(retired []model.Volume) bool {
	switch {
	case s.switched():
		return true
	case s.running: // it still writes its previous disks
		return false
	case !s.Pending.Ready: // the overlays are incomplete, or the operation is being undone
		return false
	case len(retired) == 0: // there is nothing to tag
		return true
	}
	return slices.ContainsFunc(retired, model.Volume.Retired)
}

// switched reports whether the guest has an overlay of the pending operation.
func (s *subject) switched() bool {
	for _, overlay := range s.Pending.Overlays {
		if s.dom.HasImage(overlay.Path) {
			return true
		}
	}
	return false
}

// awaitGuest thaws a running guest, and observes it once libvirt has processed an abandoned request to switch.
func (k base) awaitGuest(ctx context.Context, guest *subject) error {
	if !guest.running || !guest.Pending.Ready {
		return nil
	}

	if guest.Pending.Thaw {
		err := k.Virt.Thaw(ctx, guest.UUID)
		if kind.IsTransient(ctx, err) {
			return err
		}
		if !rpc.IsThawed(err) {
			api.Warn(ctx, api.WarnOther, "", "%v; if they are frozen, run %s", err, api.AdviseOn(k.Host, "virsh domfsthaw %s", guest.Guest))
		}
	}
	if guest.switched() {
		return nil
	}

	// Only the arrival of an answer matters: it follows the earlier requests about the guest.
	for target := range guest.Pending.Overlays {
		_, err := k.Virt.Capacity(ctx, guest.UUID, target)
		if kind.IsTransient(ctx, err) {
			return err
		}
	}
	if _, err := k.Local().Running(guest.Guest); err != nil {
		return refuse.Undetermined("%v", err)
	}
	return k.rereadDomain(guest)
}

// rereadDomain updates guest.dom and guest.running. After an error, the guest counts as neither running nor defined.
func (k base) rereadDomain(guest *subject) error {
	var err error
	guest.dom, guest.running, err = k.Local().Find(guest.Guest)
	return err
}

// holdRetired acquires the retired layers that exist, which proves that no other host uses them.
func (k base) holdRetired(ctx context.Context, guest *subject) ([]model.Volume, error) {
	var held []model.Volume
	for _, path := range guest.Pending.Retired {
		volume, found, err := k.volumeOf(ctx, guest.Layers[path])
		if err != nil {
			return nil, err
		}
		if !found {
			continue
		}

		if guest.running && len(k.Engine.HoldsOf(volume.ID)) == 0 { // virsh has only just added it
			if err := k.Engine.SyncHolds(ctx, guest.UUID); err != nil {
				return nil, err
			}
		}
		if !k.Locking().Holds(guest.work, volume) {
			volume, err = k.Engine.Acquire(ctx, guest.work, volume.Name(), model.RoleWritable)
			if err != nil {
				return nil, err
			}
		}
		held = append(held, volume)
	}
	return held, nil
}

// retiredTags returns the tags that keep a guest from starting with the retired layers of the pending operation.
func (s *subject) retiredTags() []string {
	if s.Pending.Op == chain.Revert {
		return []string{model.TagSuperseded}
	}
	return model.FrozenTags()
}

// retire tags the retired layers. It also records their format, which no definition may state after a revert.
func (k base) retire(ctx context.Context, guest *subject, retired []model.Volume) error {
	for _, volume := range retired {
		tags := append(guest.retiredTags(), model.TagLayer+guest.UUID)

		// A link is the only content tag that does not describe the image itself.
		described := len(managedlv.ContentTags(volume)) > len(volume.TagsWith(model.TagLink))
		if !described {
			layer := guest.Layers[managedlv.Device(volume.Name())]
			tags = append(tags, storage.Layer{Image: layer.Image}.Tags()...)
		}

		if err := k.Engine.Retag(ctx, guest.work, volume, tags, nil); err != nil {
			return err
		}
	}
	return nil
}

// complete performs what follows the commit point of a create or revert, and returns notes for the result. It can be repeated.
func (k base) complete(ctx context.Context, guest *subject, retired []model.Volume) ([]string, error) {
	if err := k.retire(ctx, guest, retired); err != nil {
		return nil, err
	}
	if guest.running { // the guest must hold its overlays before the command releases them
		if err := k.Engine.SyncHolds(ctx, guest.UUID); err != nil {
			return nil, refuse.Undetermined("%v", err)
		}
	}

	change, err := k.pendingChange(ctx, guest)
	if err != nil {
		return nil, err
	}
	if err := k.edit(ctx, guest, definition.Switch(change)); err != nil {
		return nil, err
	}
	droppedNotes, err := k.attributeDropped(ctx, guest)
	if err != nil {
		return nil, err
	}

	// The caller's tree decides the outcome, so it changes only once the new one is stored.
	next := *guest
	next.Tree = guest.Applied()
	if err := k.save(ctx, &next); err != nil {
		return nil, err
	}
	guest.Tree = next.Tree

	if len(guest.Garbage) == 0 {
		return droppedNotes, nil
	}
	garbageNotes, err := k.tidyUp(ctx, guest)
	return append(droppedNotes, garbageNotes...), err
}

// undo removes the overlays, the tags and the intent of a create or revert. It can be repeated.
func (k base) undo(ctx context.Context, guest *subject, retired []model.Volume) error {
	// Store the decision first, so that no host completes an operation whose overlays are gone.
	pending := guest.Pending
	pending.Ready = false
	if err := k.save(ctx, guest); err != nil {
		return err
	}

	for _, overlay := range pending.Overlays {
		if err := k.removeOverlay(ctx, guest, overlay); err != nil && !inventory.IsGone(err) {
			return err
		}
	}

	for _, volume := range retired {
		tags := guest.retiredTags()
		if guest.Disown(managedlv.Device(volume.Name())) {
			tags = append(tags, model.TagLayer+guest.UUID)
		}
		if err := k.Engine.Retag(ctx, guest.work, volume, nil, tags); err != nil {
			return err
		}
	}

	guest.Pending = nil
	return k.save(ctx, guest)
}

// removeOverlay removes the volume with the name of an overlay, provided that the pending operation has created it.
func (k base) removeOverlay(ctx context.Context, guest *subject, overlay chain.Layer) error {
	volume, err := k.Engine.Lookup(ctx, overlay.Volume)
	if err != nil {
		return err
	}
	if !volume.HasTag(model.TagCommand + guest.Pending.Command) {
		return nil
	}
	return k.Engine.RemoveOwned(ctx, guest.work, volume)
}
