package admin

import (
	"encoding/xml"
	"fmt"
	"path"
	"slices"
	"strings"

	"libvirt.org/go/libvirtxml"
)

// Domain is a persistent definition, or that of a running guest.
type Domain struct {
	Name, UUID string
	Disks      []Disk
	XML        string
	Paused     bool
}

// spareDrive is the CD drive of a guest that virtlvm has created. The model leaves it out.
const spareDrive = "sdz"

// isSpareDrive also knows the drive of an i440FX guest, which an import creates.
func isSpareDrive(target string) bool { return target == spareDrive || target == "hdz" }

// Disk is a disk of a Domain.
type Disk struct {
	Target     string
	Bus, Alias string
	NoSnapshot bool
	// Layers are the images that the XML names, top first. Closed is set if it says that there are no more.
	Layers []Layer
	Closed bool
}

// Layer is an image on a volume.
type Layer struct {
	Volume string // "vg/lv", or the path of a backup
	Format string
}

// Path returns the device of the layer.
func (l Layer) Path() string {
	if path.IsAbs(l.Volume) {
		return l.Volume
	}
	return "/dev/" + l.Volume
}

type imageXML struct {
	Source struct {
		Dev  string `xml:"dev,attr"`
		File string `xml:"file,attr"`
	} `xml:"source"`
	Driver  typeXML   `xml:"driver"`
	Format  typeXML   `xml:"format"`
	Backing *imageXML `xml:"backingStore"`
}

type typeXML struct {
	Type string `xml:"type,attr"`
}

type domainXML struct {
	Name  string `xml:"name"`
	UUID  string `xml:"uuid"`
	Disks []struct {
		imageXML
		Snapshot string `xml:"snapshot,attr"`
		Target   struct {
			Dev string `xml:"dev,attr"`
			Bus string `xml:"bus,attr"`
		} `xml:"target"`
		Alias struct {
			Name string `xml:"name,attr"`
		} `xml:"alias"`
	} `xml:"devices>disk"`
	State string     `xml:"state,attr"`
	Live  *domainXML `xml:"domain"`
}

// ParseDomain parses a definition or a status file. It shares no code with the product, whose reading is under test.
func ParseDomain(doc string) (Domain, error) {
	var x domainXML
	if err := xml.Unmarshal([]byte(doc), &x); err != nil {
		return Domain{}, fmt.Errorf("cannot parse a domain: %w", err)
	}
	paused := x.State == "paused"
	if x.Live != nil {
		x = *x.Live
	}
	dom := Domain{Name: x.Name, UUID: x.UUID, XML: doc, Paused: paused}
	for _, d := range x.Disks {
		if isSpareDrive(d.Target.Dev) {
			continue
		}
		disk := Disk{Target: d.Target.Dev, Bus: d.Target.Bus, Alias: d.Alias.Name, NoSnapshot: d.Snapshot == "no"}
		for image := &d.imageXML; image != nil; image = image.Backing {
			if disk.Closed = image.Source.Dev+image.Source.File == ""; !disk.Closed {
				disk.Layers = append(disk.Layers, Layer{strings.TrimPrefix(image.Source.Dev+image.Source.File, "/dev/"), image.Driver.Type + image.Format.Type})
			}
		}
		dom.Disks = append(dom.Disks, disk)
	}
	return dom, nil
}

// Disk returns the disk with a target, or nil.
func (d Domain) Disk(target string) *Disk {
	if i := slices.IndexFunc(d.Disks, func(d Disk) bool { return d.Target == target }); i >= 0 {
		return &d.Disks[i]
	}
	return nil
}

func find(all []Domain, uuid string) *Domain {
	if i := slices.IndexFunc(all, func(d Domain) bool { return d.UUID == uuid }); i >= 0 {
		return &all[i]
	}
	return nil
}

// edited returns a definition after a change.
func (d Domain) edited(change func(*libvirtxml.Domain)) string {
	var dom libvirtxml.Domain
	must(dom.Unmarshal(d.XML))
	change(&dom)
	doc, err := dom.Marshal()
	must(err)
	return doc
}

func diskXML(target string, l Layer, noSnapshot bool) string {
	snapshot := ""
	if noSnapshot {
		snapshot = " snapshot='no'"
	}
	return fmt.Sprintf("<disk type='block' device='disk'%s><driver name='qemu' type='%s' cache='none'/><source dev='%s'/><target dev='%s' bus='virtio'/></disk>",
		snapshot, l.Format, l.Path(), target)
}

func guestXML(name, uuid, disks string) string {
	return fmt.Sprintf("<domain type='qemu'><name>%s</name><uuid>%s</uuid><memory unit='MiB'>48</memory><os><type arch='x86_64' machine='pc'>hvm</type></os>"+
		"<features><acpi/></features><devices>%s<controller type='usb' model='none'/><memballoon model='none'/></devices></domain>", name, uuid, disks)
}
