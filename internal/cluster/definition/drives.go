package definition

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/domainedit"
)

// drive is a change to one <disk> element.
type drive struct {
	Target string `json:"target"`
	// Element is the new element. It is empty to remove the disk.
	Element string `json:"element,omitempty"`
	// Image is the volume or file that is attached or detached, as lookup.Host.ImageName names it. A host that has
	// another disk at the target refuses the change.
	Image string `json:"image,omitempty"`
}

// Drive changes one drive with the device calls of a Turn, and gives the resulting <disk> element to the other hosts. image is the
// volume or file that is attached or detached.
func Drive(target, image string, change func(*Turn) error) Change {
	return Change{needs: exclusive, isBestEffort: true, make: func(ctx context.Context, e Editor, g Guest) (*request, error) {
		var made *request
		err := e.Local.Change(ctx, g.UUID, func(t *Turn) error {
			if err := change(t); err != nil {
				return err
			}
			dom, elements, err := e.drives(g)
			if dom == nil {
				return err
			}
			made = &request{Drives: []drive{{Target: target, Element: elements[target], Image: image}}}
			return nil
		})
		return made, err
	}}
}

// DriveAsHere gives the other hosts a drive that an earlier edit has changed on this one.
func DriveAsHere(target, image string) Change {
	return Drive(target, image, func(*Turn) error { return nil }).WhereverItRuns()
}

// DisksAsHere makes this host's copy of an unregistered guest the current one, and gives its disks to the other hosts.
func DisksAsHere() Change {
	return Change{needs: exclusive, make: func(_ context.Context, e Editor, g Guest) (*request, error) {
		dom, elements, err := e.drives(g)
		if err != nil {
			return nil, err
		}
		if dom == nil {
			return nil, inUse("guest %s is not defined on %s", g.Name, e.Lookup.Name)
		}
		if err := e.Lookup.Runs.Mark(g.UUID); err != nil {
			return nil, err
		}

		made := &request{AllDisks: true}
		for _, disk := range e.Lookup.Disks(dom) {
			made.Drives = append(made.Drives, drive{Target: disk.Target, Element: elements[disk.Target]})
		}
		return made, nil
	}}
}

// drives returns this host's definition, if any, and its <disk> elements by target.
func (e Editor) drives(g Guest) (*domain.Domain, map[string]string, error) {
	dom, err := e.Lookup.Definition(g.Name, g.UUID)
	if dom == nil {
		return nil, nil, err
	}
	doc, err := e.Lookup.Document(dom.Name)
	if err != nil {
		return nil, nil, err
	}
	elements, err := domainedit.PortableDrives(doc)
	if err != nil {
		return nil, nil, err
	}
	return dom, elements, nil
}

// setDrives applies request.Drives.
func (e Editor) setDrives(ctx context.Context, t *Turn, r request, dom *domain.Domain) error {
	disks, elements := e.Lookup.Disks(dom), map[string]string{}
	if r.AllDisks {
		for _, d := range disks {
			elements[d.Target] = ""
		}
	}
	for _, drive := range r.Drives {
		if !r.AllDisks {
			if err := e.checkDrive(dom.UUID, drive, disks); err != nil {
				return err
			}
		}
		elements[drive.Target] = drive.Element
	}
	set := func(keepAddresses bool) error {
		return e.edit(ctx, t, dom, func(doc []byte) ([]byte, error) { return domainedit.WithDrives(doc, elements, keepAddresses) })
	}
	err := set(true)
	if err != nil && api.KindOf(err) != api.KindUnknown { // another device of this definition may have the address
		return set(false)
	}
	return err
}

// checkDrive refuses a change that would replace another disk, duplicate one, or mean another image on this host.
func (e Editor) checkDrive(guest string, drive drive, present []lookup.Disk) error {
	doc := "<domain><name>drive</name><uuid>" + guest + "</uuid><devices>" + drive.Element + "</devices></domain>"
	single, err := domain.Parse([]byte(doc))
	if err != nil {
		return err
	}
	added := e.Lookup.Disks(single) // none for a removal or a removable medium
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
