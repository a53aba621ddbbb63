package definition

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/derive"
)

// Drive is a change to one <disk> element.
type Drive struct {
	Target string `json:"target"`
	// Element is the new element. It is empty to remove the disk.
	Element string `json:"element,omitempty"`
	// Image is the volume or file that is attached or detached, as lookup.Host.ImageName names it. A host that has
	// another disk at the target refuses the change.
	Image string `json:"image,omitempty"`
}

// SpreadDrive copies the present state of a drive from this host's definition to the other hosts. image is Drive.Image.
func (u Updater) SpreadDrive(ctx context.Context, guest, uuid, target, image string) error {
	dom, elements, err := u.drives(guest, uuid)
	if dom == nil {
		return err
	}
	return u.Spread(ctx, Change{Guest: dom.Name, UUID: uuid, Drives: []Drive{{target, elements[target], image}}})
}

// SpreadDisks makes this host's copy of a guest the current one, and gives its disks to the other hosts.
func (u Updater) SpreadDisks(ctx context.Context, guest, uuid string) error {
	dom, elements, err := u.drives(guest, uuid)
	if err == nil && dom == nil {
		err = inUse("guest %s is not defined on %s", guest, u.Lookup.Name)
	}
	if err == nil {
		err = u.Lookup.Runs.Mark(uuid)
	}
	if err != nil {
		return err
	}
	c := Change{Guest: dom.Name, UUID: uuid, AllDisks: true}
	for _, d := range u.Lookup.Disks(dom) {
		c.Drives = append(c.Drives, Drive{Target: d.Target, Element: elements[d.Target]})
	}
	return u.Spread(ctx, c)
}

// drives returns this host's definition, if any, and its <disk> elements by target.
func (u Updater) drives(guest, uuid string) (*domain.Domain, map[string]string, error) {
	dom, err := u.Lookup.Definition(guest, uuid)
	if dom == nil {
		return nil, nil, err
	}
	doc, err := u.Lookup.Document(dom.Name)
	if err != nil {
		return nil, nil, err
	}
	elements, err := derive.PortableDrives(doc)
	if err != nil {
		return nil, nil, err
	}
	return dom, elements, nil
}

// setDrives applies Change.Drives.
func (u Updater) setDrives(ctx context.Context, c Change, dom *domain.Domain) error {
	disks, elements := u.Lookup.Disks(dom), map[string]string{}
	if c.AllDisks {
		for _, d := range disks {
			elements[d.Target] = ""
		}
	}
	for _, drive := range c.Drives {
		if !c.AllDisks {
			if err := u.checkDrive(dom.UUID, drive, disks); err != nil {
				return err
			}
		}
		elements[drive.Target] = drive.Element
	}
	set := func(keepAddresses bool) error {
		return u.edit(ctx, dom, func(doc []byte) ([]byte, error) { return derive.WithDrives(doc, elements, keepAddresses) })
	}
	err := set(true)
	if err != nil && api.KindOf(err) != api.KindUnknown { // another device of this definition may have the address
		return set(false)
	}
	return err
}

// checkDrive refuses a change that would replace another disk, duplicate one, or mean another image on this host.
func (u Updater) checkDrive(guest string, drive Drive, present []lookup.Disk) error {
	single, err := domain.Parse([]byte("<domain><name>drive</name><uuid>" + guest + "</uuid><devices>" + drive.Element + "</devices></domain>"))
	if err != nil {
		return err
	}
	added := u.Lookup.Disks(single) // none for a removal or a removable medium
	if len(added) > 0 && added[0].Top() != drive.Image {
		return inUse("the source of disk %s is not %s there; check its storage pools", drive.Target, drive.Image)
	}
	for _, d := range present {
		switch same := d.Top() == drive.Image; {
		case d.Target == drive.Target && !same:
			return inUse("its disk %s is %s", d.Target, d)
		case d.Target != drive.Target && same && (len(added) > 0 || drive.Element == ""):
			return inUse("it has %s as disk %s", drive.Image, d.Target)
		}
	}
	return nil
}
