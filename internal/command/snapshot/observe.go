package snapshot

import (
	"context"
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/libvirt/domain"
)

// observe updates the tree with what virsh has changed since the last command.
func (k base) observe(ctx context.Context, s *subject) error {
	if s.Pending != nil {
		return nil
	}
	err := k.observeChains(ctx, s)
	if err == nil && (s.dom == nil || s.outdated != "") {
		err = k.followPivots(ctx, s)
	}
	if err != nil {
		return err
	}
	return k.followCommits(ctx, s)
}

// observeChains records the chains that the guest actually has, unless its definition is outdated. Disks that are in no
// snapshot stay out of the tree.
func (k base) observeChains(ctx context.Context, s *subject) error {
	if s.dom == nil {
		return nil
	}
	chains := map[string][]chain.Layer{}
	for _, d := range writable(s.dom) {
		v, managed, err := k.VolumeOf(ctx, s.dom, d)
		switch {
		case deps.IsNotFound(err), !s.running && managed && v.Retired():
			s.outdated = d.Source.String()
			return nil
		case err != nil:
			return err
		case !managed:
			continue
		}
		layers, err := k.layersOf(ctx, d)
		if _, known := s.Layers[deps.Device(v.Name())]; err != nil && known { // a revert replaces a damaged layer
			layers, err = s.Chain(deps.Device(v.Name())), nil
		}
		if err != nil {
			return err
		}
		if slices.ContainsFunc(layers, s.owns) {
			chains[d.Target] = layers
		}
	}
	clear(s.Active)
	for _, target := range slices.Sorted(maps.Keys(chains)) {
		s.Observe(target, chains[target])
	}
	return nil
}

func (s *subject) owns(l chain.Layer) bool {
	known, ok := s.Layers[l.Path]
	return ok && !known.Foreign && known.ID == l.ID
}

// layersOf reads the chain of a disk, top first.
func (k base) layersOf(ctx context.Context, d domain.Disk) (layers []chain.Layer, err error) {
	images, err := k.Engine.Chain(ctx, d)
	if err != nil {
		return nil, deps.BadRequest("disk %s: %v; check the image and its declared format", d.Target, err)
	}
	for _, image := range images {
		l := chain.Layer{Image: image.Image}
		if image.Volume != "" {
			v, err := k.Engine.Lookup(ctx, image.Volume)
			if err == nil {
				l.Path, l.Volume, l.ID = deps.Device(v.Name()), v.Name(), v.ID
			} else if api.KindOf(err) != api.KindOutOfScope {
				return nil, err
			}
		}
		layers = append(layers, l)
	}
	return layers, nil
}

// volumeOf returns the volume of a layer. found is false if it was removed or replaced.
func (k base) volumeOf(ctx context.Context, l chain.Layer) (v model.Volume, found bool, err error) {
	if v, err = k.Engine.Lookup(ctx, l.Volume); deps.IsNotFound(err) {
		return v, false, nil
	}
	return v, err == nil && v.ID == l.ID, err
}
