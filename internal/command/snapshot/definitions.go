package snapshot

import (
	"cmp"
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/definition"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/domain"
)

// edit changes the definition of a guest for the command that has locked it. Without one, it is a repair.
func (k base) edit(ctx context.Context, guest *subject, change definition.Change) error {
	return k.Editor().Edit(ctx, guest.work.Key, definition.Guest{Name: guest.Guest, UUID: guest.UUID}, change)
}

// layerChange returns the change that points the definitions at the active layers of a tree. A host that has missed a revert
// also gets the rest of the definition, and the state of the current snapshot.
func (k base) layerChange(ctx context.Context, guest *subject, tree *chain.Tree) (definition.Layers, error) {
	change := definition.Layers{Disks: tree.Images()}
	snap := tree.Find(tree.Current)
	if len(tree.Discarded) == 0 || snap == nil {
		return change, nil
	}

	// Pass on the definition of this host, unless it has none or has missed a revert itself. That of a delegate has replaced none.
	doc, err := k.Local().Document(tree.Guest)
	hasMissedRevert := guest.dom != nil && guest.dom.HasImage(tree.Discarded...) && !guest.wasRevertedByDelegate()
	if err != nil || guest.dom == nil || hasMissedRevert {
		doc, err = k.definitionAt(ctx, guest, snap, tree.Active)
		if err != nil {
			return definition.Layers{}, err
		}
	}

	change.Definition = string(doc)
	change.State = snap.State
	change.OnlyWith = tree.Discarded
	return change, nil
}

// pendingChange returns the effect of the pending create or revert on the definitions.
func (k base) pendingChange(ctx context.Context, guest *subject) (definition.Layers, error) {
	next := guest.Applied()
	if guest.Pending.Op != chain.Revert {
		return k.layerChange(ctx, guest, next)
	}

	snap := cmp.Or(guest.Pending.New, guest.Find(guest.Pending.Snapshot))
	if err := k.keepTPM(ctx, guest, snap); err != nil {
		return definition.Layers{}, err
	}
	return definition.Layers{
		Disks:      next.Images(),
		Definition: snap.Definition,
		State:      snap.State,
	}, nil
}

// redefine points the definitions on all hosts at the active layers of a tree.
func (k base) redefine(ctx context.Context, guest *subject, tree *chain.Tree) error {
	change, err := k.layerChange(ctx, guest, tree)
	if err != nil {
		return err
	}
	return k.edit(ctx, guest, definition.Switch(change))
}

// redefineAll points the definitions on all hosts at the active layers, and at the chains of all usable disks that the guest
// has on this host. That includes disks without snapshots, whose layers virsh or a deletion may have changed.
func (k base) redefineAll(ctx context.Context, guest *subject) error {
	change, err := k.layerChange(ctx, guest, guest.Tree)
	if err != nil {
		return err
	}
	dom, _, err := k.Local().Find(guest.Guest)
	if err != nil && !inventory.IsGone(err) {
		return err
	}

	if dom != nil && dom.UUID == guest.UUID {
		for _, disk := range writable(dom) {
			images, err := k.declarableChain(ctx, dom, disk)
			if err != nil {
				return err
			}
			if len(images) > 0 {
				change.Disks[disk.Target] = images
			}
		}
	}
	return k.edit(ctx, guest, definition.Switch(change))
}

// declarableChain returns the chain of a disk. It returns nothing if the disk is unusable or not on a managed volume, or if
// a definition cannot describe its chain.
func (k base) declarableChain(ctx context.Context, dom *domain.Domain, disk domain.Disk) ([]api.Image, error) {
	usable, err := k.usable(ctx, dom, disk)
	if err != nil || !usable {
		return nil, err
	}
	layers, err := k.layersOf(ctx, disk)
	if err != nil {
		return nil, err
	}
	if layers[0].Volume == "" {
		return nil, nil
	}

	var images []api.Image
	for _, layer := range layers {
		if !declarable(layer.Image) {
			return nil, nil
		}
		images = append(images, layer.Image)
	}
	return images, nil
}
