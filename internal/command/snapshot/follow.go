package snapshot

import (
	"context"
	"maps"
	"slices"

	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/chain"
)

// pivotTarget returns the layer into which 'virsh blockcommit --pivot' has committed a former top layer, or "". gone is
// set if the top layer no longer exists.
func (k base) pivotTarget(ctx context.Context, s *subject, top string) (target string, gone bool, err error) {
	v, found, err := k.volumeOf(ctx, s.Layers[top])
	if err != nil || found && !v.HasTag(model.TagSuperseded) {
		return "", false, err
	}
	for _, l := range s.Chain(s.Layers[top].Parent) {
		if l.Foreign {
			break
		}
		below, _, err := k.volumeOf(ctx, l)
		inUse := slices.ContainsFunc(slices.Collect(maps.Values(s.Active)), func(other string) bool { return other != top && s.Reads(other, l.Path) })
		spent := found && v.Format() == "" // the pivot removes that tag
		if err != nil || below.HasTag(model.TagModified) && (!below.Frozen() || inUse || spent) {
			return l.Path, !found, err
		}
	}
	return "", !found, nil
}

// followPivots corrects the active layers from the tags, for a guest whose current definition is not available.
func (k base) followPivots(ctx context.Context, s *subject) error {
	for disk, top := range s.Active {
		for top != "" {
			var err error
			if top, _, err = k.pivotTarget(ctx, s, top); err != nil {
				return err
			}
			if top != "" {
				s.Observe(disk, s.Chain(top))
			}
		}
	}
	return nil
}

// discardDeadLeaves turns into garbage the former top layers that were removed, or that virsh has committed. Otherwise
// they would be taken for detached disks, and committed again.
func (k base) discardDeadLeaves(ctx context.Context, s *subject) error {
	for _, path := range slices.Sorted(maps.Keys(s.Layers)) {
		l := s.Layers[path]
		if !s.Detached(path) {
			continue
		}
		target, gone, err := k.pivotTarget(ctx, s, path)
		if err != nil {
			return err
		}
		if gone || target != "" {
			s.Apply("", chain.Step{Top: l})
		}
	}
	return nil
}

// followCommits updates the tree for the layers that manual pivots have made writable again. They contain data that is
// in no snapshot, whether or not their disk is still attached.
func (k base) followCommits(ctx context.Context, s *subject) error {
	var thawed []string
	for path, l := range s.Layers {
		if l.Foreign || len(s.Children(path)) == 0 && !s.Frozen(path) {
			continue
		}
		v, _, err := k.volumeOf(ctx, l)
		if err != nil {
			return err
		}
		if v.HasTag(model.TagModified) && !v.Frozen() {
			s.Thaw(path)
			thawed = append(thawed, path)
		}
	}
	for before := -1; before != len(s.Layers); { // after several pivots, the next leaf is dead too
		before = len(s.Layers)
		if err := k.discardDeadLeaves(ctx, s); err != nil {
			return err
		}
	}
	for _, path := range thawed {
		s.Isolate(path)
	}
	return nil
}

// reclaim takes back the frozen layers that stayed when the last snapshot was deleted, because they had several overlays
// then. With a single overlay left, a deletion can merge them.
func (k deletion) reclaim(ctx context.Context, s *subject) {
	for _, path := range slices.Sorted(maps.Keys(s.Layers)) {
		for l := s.Layers[path]; !l.Foreign && l.Generated(); l = s.Layers[l.Parent] {
			below := s.Layers[l.Parent]
			if !below.Foreign || below.Volume == "" {
				break
			}
			content, err := k.describePrivate(ctx, s, below)
			if owner, owned := content.OwningGuest(); err != nil || !content.Frozen() || owned && owner != s.UUID {
				break
			}
			below.Foreign = false
			s.Layers[below.Path] = below
		}
	}
}

// followPulls separates the detached disks that 'virsh blockpull' has made independent. No definition shows that any
// more, and a commit would expose the old data wherever the guest has since discarded blocks.
func (k deletion) followPulls(ctx context.Context, s *subject) {
	for path, l := range s.Layers {
		if !s.Detached(path) || !l.Generated() || l.Parent == "" {
			continue
		}
		content, err := k.describePrivate(ctx, s, l) // checkStep reports an error
		sound := err == nil && content.HeaderErr == nil && content.LinkErr == nil
		if h := content.Image.Header; sound && h.Size > 0 && h.Backing == "" {
			l.Parent = ""
			s.Layers[path] = l
		}
	}
}
