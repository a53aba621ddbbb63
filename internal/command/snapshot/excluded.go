package snapshot

import (
	"context"
	"maps"
	"slices"

	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/domainedit"
)

// excluded returns the targets of the writable disks that the guest or its definition marks snapshot='no'.
func (k base) excluded(guest *subject) []string {
	defined, _ := k.Local().Definition(guest.Guest, guest.UUID) //nolint:errcheck // the capture reports an unreadable definition

	var targets []string
	for _, dom := range []*domain.Domain{guest.dom, defined} {
		if dom == nil {
			continue
		}
		for _, disk := range writable(dom) {
			if disk.NoSnapshot {
				targets = append(targets, disk.Target)
			}
		}
	}
	slices.Sort(targets)
	return slices.Compact(targets)
}

// revertedDisks returns the layers of a snapshot by target, except those of disks that are now marked snapshot='no'.
func (k base) revertedDisks(guest *subject, snap *chain.Snapshot) map[string]string {
	disks := maps.Clone(snap.Disks)
	for _, target := range k.excluded(guest) {
		if guest.Active[target] != "" { // otherwise another disk has taken the target
			delete(disks, target)
		}
	}
	if guest.byDelegate {
		return guest.retainedDisks(disks)
	}
	return disks
}

// untouched returns the targets of the present disks that a revert to a snapshot leaves attached as they are: those that
// are marked snapshot='no', or were left out of the snapshot. restored are the disks that the revert replaces.
func (k base) untouched(guest *subject, old *domain.Domain, restored map[string]string) []string {
	targets := k.excluded(guest)
	for _, disk := range writable(old) {
		targets = append(targets, disk.Target)
	}
	return slices.DeleteFunc(targets, func(target string) bool { return restored[target] != "" })
}

// definitionAt returns the definition of a snapshot with a new generation ID. Its disks other than the restored ones
// may have been moved or deleted since, so each is taken from the present definition, or dropped, where necessary.
func (k base) definitionAt(ctx context.Context, guest *subject, snap *chain.Snapshot, restored map[string]string) ([]byte, error) {
	original := []byte(snap.Definition)
	old, err := domain.Parse(original)
	if err != nil {
		return nil, err
	}
	replaced, added, err := k.driveChanges(ctx, guest, old, restored)
	if err != nil {
		return nil, err
	}

	doc, err := domainedit.WithDrives(original, replaced, true)
	if err != nil {
		return nil, err
	}
	doc, err = domainedit.WithDrives(doc, added, false) // their addresses may be taken in the old definition
	if err != nil {
		return nil, err
	}
	doc, err = domainedit.WithBootOrder(doc, []byte(snap.Definition))
	if err != nil {
		return nil, err
	}
	return domainedit.WithNewGenID(doc)
}

// driveChanges returns the <disk> elements, by target, that the old definition of a snapshot takes from the present one.
// replaced take the place of its own, and an empty element drops the disk. added are the other untouched disks.
func (k base) driveChanges(
	ctx context.Context, guest *subject, old *domain.Domain, restored map[string]string,
) (replaced, added map[string]string, err error) {
	present, err := k.presentDrives(ctx, guest)
	if err != nil {
		return nil, nil, err
	}
	untouched := k.untouched(guest, old, restored)

	replaced = map[string]string{}
	for _, disk := range old.Disks {
		if !disk.Drive() || restored[disk.Target] != "" {
			continue
		}
		usable, err := k.usable(ctx, old, disk)
		if err != nil {
			return nil, nil, err
		}

		// The absence of a disk means that it was detached only if the definition on this host is current.
		presentIsKnown := present[disk.Target] != "" || guest.hasCurrentDefinition()
		followsPresent := slices.Contains(untouched, disk.Target) && presentIsKnown
		if !usable || followsPresent {
			replaced[disk.Target] = present[disk.Target]
		}
	}

	added = map[string]string{}
	for target, element := range present {
		if replaced[target] == "" && slices.Contains(untouched, target) {
			added[target] = element
		}
	}
	return replaced, added, nil
}

// presentDrives returns the usable <disk> elements of the guest's definition, by target.
func (k base) presentDrives(ctx context.Context, guest *subject) (map[string]string, error) {
	defined, err := k.onceStopped(guest)
	if err != nil || defined == nil {
		return map[string]string{}, err
	}
	doc, err := k.Local().Document(defined.Name)
	if err != nil {
		return nil, err
	}

	var unusable []string
	for _, disk := range defined.Disks {
		usable, err := k.usable(ctx, defined, disk)
		if err != nil {
			return nil, err
		}
		if !usable {
			unusable = append(unusable, disk.Target)
		}
	}

	elements, err := domainedit.PortableDrives(doc)
	if err != nil {
		return nil, err
	}
	for _, target := range unusable {
		delete(elements, target)
	}
	return elements, nil
}

// onceStopped returns the configuration that a guest has on this host when it does not run, or nil.
func (k base) onceStopped(guest *subject) (*domain.Domain, error) {
	if !guest.running {
		return guest.dom, nil
	}
	return k.Local().Definition(guest.Guest, guest.UUID)
}

// usable reports whether the storage lets a guest start with a disk.
func (k base) usable(ctx context.Context, dom *domain.Domain, disk domain.Disk) (bool, error) {
	volume, _, err := k.GuestDisks().VolumeOf(ctx, dom, disk)
	if inventory.IsGone(err) {
		return false, nil
	}
	if err != nil {
		return false, err
	}

	if disk.Role == model.RoleReadOnly { // a frozen volume can still be read
		return !volume.HasTag(model.TagSuperseded), nil
	}
	return !volume.Retired(), nil
}
