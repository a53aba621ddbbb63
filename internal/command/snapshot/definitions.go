package snapshot

import (
	"cmp"
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/definition"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/libvirt/domain"
)

// layerChange points the definitions at the active layers of a tree. A host that has missed a revert also gets the
// rest of the definition, and the state of the current snapshot.
func (k base) layerChange(ctx context.Context, s *subject, t *chain.Tree) (definition.Change, error) {
	c := definition.Change{Guest: t.Guest, UUID: t.UUID, Disks: t.Images()}
	snap := t.Find(t.Current)
	if len(t.Discarded) == 0 || snap == nil {
		return c, nil
	}
	doc, err := k.Local().Document(t.Guest)
	if err != nil || s.dom == nil || s.dom.HasImage(t.Discarded...) {
		doc, err = k.definitionAt(ctx, s, snap, t.Active)
	}
	c.Definition, c.State, c.OnlyWith = string(doc), snap.State, t.Discarded
	return c, err
}

// pendingChange is the effect of the pending create or revert on the definitions.
func (k base) pendingChange(ctx context.Context, s *subject) (definition.Change, error) {
	next := s.Applied()
	if s.Pending.Op != chain.Revert {
		return k.layerChange(ctx, s, next)
	}
	snap := cmp.Or(s.Pending.New, s.Find(s.Pending.Snapshot))
	return definition.Change{Guest: s.Guest, UUID: s.UUID, Disks: next.Images(), Definition: snap.Definition, State: snap.State}, nil
}

// redefine points the definitions on all hosts at the active layers.
func (k base) redefine(ctx context.Context, s *subject, t *chain.Tree) (err error) {
	c, err := k.layerChange(ctx, s, t)
	if err != nil {
		return err
	}
	return k.Updater().Apply(ctx, c)
}

// redefineAll is redefine for all usable disks that the guest has on this host. That includes disks without snapshots,
// whose layers virsh or a deletion may have changed.
func (k base) redefineAll(ctx context.Context, s *subject) (err error) {
	change, err := k.layerChange(ctx, s, s.Tree)
	if err != nil {
		return err
	}
	dom, _, err := k.Local().Find(s.Guest)
	if err != nil && !deps.IsNotFound(err) {
		return err
	}
	if dom == nil || dom.UUID != s.UUID {
		dom = &domain.Domain{}
	}
	for _, d := range writable(dom) {
		images, err := k.declarableChain(ctx, dom, d)
		if err != nil {
			return err
		}
		if len(images) > 0 {
			change.Disks[d.Target] = images
		}
	}
	return k.Updater().Apply(ctx, change)
}

// declarableChain returns the chain of a usable disk on a volume, unless a definition cannot describe it.
func (k base) declarableChain(ctx context.Context, dom *domain.Domain, d domain.Disk) (images []api.Image, err error) {
	if usable, err := k.usable(ctx, dom, d); !usable || err != nil {
		return nil, err
	}
	layers, err := k.layersOf(ctx, d)
	if err != nil || layers[0].Volume == "" {
		return nil, err
	}
	for _, l := range layers {
		if !declarable(l.Image) {
			return nil, nil
		}
		images = append(images, l.Image)
	}
	return images, nil
}
