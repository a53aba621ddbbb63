package snapshot

import (
	"context"
	"maps"
	"slices"

	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/derive"
)

// excluded returns the targets of the writable disks that the guest or its definition marks snapshot='no'.
func (k base) excluded(s *subject) (targets []string) {
	defined, _ := k.Local().Definition(s.Guest, s.UUID) //nolint:errcheck // an unreadable definition is reported when it is captured
	for _, dom := range slices.DeleteFunc([]*domain.Domain{s.dom, defined}, func(d *domain.Domain) bool { return d == nil }) {
		for _, d := range writable(dom) {
			if d.NoSnapshot {
				targets = append(targets, d.Target)
			}
		}
	}
	slices.Sort(targets)
	return slices.Compact(targets)
}

// revertedDisks returns the layers of a snapshot by target, except those of disks that are now marked snapshot='no'.
func (k base) revertedDisks(s *subject, snap *chain.Snapshot) map[string]string {
	disks := maps.Clone(snap.Disks)
	for _, target := range k.excluded(s) {
		if s.Active[target] != "" { // otherwise another disk has taken the target
			delete(disks, target)
		}
	}
	return disks
}

// untouched returns the targets of the present disks that a revert to a snapshot leaves attached as they are: those that
// are marked snapshot='no', or were left out of the snapshot. restored are the disks that the revert replaces.
func (k base) untouched(s *subject, old *domain.Domain, restored map[string]string) (targets []string) {
	targets = k.excluded(s)
	for _, d := range writable(old) {
		targets = append(targets, d.Target)
	}
	return slices.DeleteFunc(targets, func(target string) bool { return restored[target] != "" })
}

// definitionAt returns the definition of a snapshot with a new generation ID. Its disks other than the restored ones
// may have been moved or deleted since, so each is taken from the present definition, or dropped, where necessary.
func (k base) definitionAt(ctx context.Context, s *subject, snap *chain.Snapshot, restored map[string]string) ([]byte, error) {
	doc := []byte(snap.Definition)
	old, err := domain.Parse(doc)
	if err != nil {
		return nil, err
	}
	present, err := k.presentDrives(ctx, s)
	if err != nil {
		return nil, err
	}
	untouched, replaced := k.untouched(s, old, restored), map[string]string{}
	for _, d := range old.Disks {
		if !d.Drive() || restored[d.Target] != "" {
			continue
		}
		usable, err := k.usable(ctx, old, d)
		if err != nil {
			return nil, err
		}
		if !usable || slices.Contains(untouched, d.Target) && (present[d.Target] != "" || s.dom != nil && s.outdated == "") {
			replaced[d.Target] = present[d.Target]
		}
	}
	maps.DeleteFunc(present, func(target, _ string) bool { return replaced[target] != "" || !slices.Contains(untouched, target) })
	if doc, err = derive.WithDrives(doc, replaced, true); err == nil {
		doc, err = derive.WithDrives(doc, present, false) // their addresses may be taken in the old definition
	}
	if err == nil {
		doc, err = derive.WithBootOrder(doc, []byte(snap.Definition))
	}
	if err != nil {
		return nil, err
	}
	return derive.WithNewGenID(doc)
}

// presentDrives returns the usable <disk> elements of the definition of a stopped guest, by target.
func (k base) presentDrives(ctx context.Context, s *subject) (map[string]string, error) {
	if s.dom == nil || s.running {
		return map[string]string{}, nil
	}
	doc, err := k.Local().Document(s.dom.Name)
	if err != nil {
		return nil, err
	}
	elements, err := derive.PortableDrives(doc)
	for _, d := range s.dom.Disks {
		if usable, err := k.usable(ctx, s.dom, d); err != nil {
			return nil, err
		} else if !usable {
			delete(elements, d.Target)
		}
	}
	return elements, err
}

// usable reports whether the storage lets a guest start with a disk.
func (k base) usable(ctx context.Context, dom *domain.Domain, d domain.Disk) (bool, error) {
	v, _, err := k.VolumeOf(ctx, dom, d)
	if deps.IsNotFound(err) {
		return false, nil
	}
	return !v.Retired() || d.Role == model.RoleReadOnly && !v.HasTag(model.TagSuperseded), err
}
