package admin

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"libvirt.org/go/libvirtxml"

	"virtlvm/test/shapes"
)

// shapedXML gives a new guest the disks of a shape, and returns its definition. The model reads only unencrypted LVs that
// belong to one guest, so files become LVs, and media, shared disks and USB disks are left out.
func (a *administrator) shapedXML(g *guest, s shapes.Shape) string {
	a.Logf("    %s has the shape %s", g.name, s.Name)
	dom, err := s.Domain(g.name, g.uuid)
	must(err)
	dom.Devices.Disks = slices.DeleteFunc(dom.Devices.Disks, func(d libvirtxml.DomainDisk) bool {
		return d.Device == "disk" && (d.Shareable != nil || d.ReadOnly != nil || d.Target.Bus == "usb")
	})
	for i := range dom.Devices.Disks {
		x := &dom.Devices.Disks[i]
		if x.Source = nil; x.Device != "disk" {
			continue
		}
		d := a.foreignVolume(x.Driver.Type, s.Images[x.Target.Dev])
		d.noSnapshot = x.Snapshot == "no"
		a.attached(g, x.Target.Dev, d)
		x.Source = &libvirtxml.DomainDiskSource{Block: &libvirtxml.DomainDiskSourceBlock{Dev: d.top.Path()}}
		x.Driver.Cache = cmp.Or(x.Driver.Cache, "none") // libvirt refuses to migrate an LV otherwise
	}
	doc, err := dom.Marshal()
	must(err)
	return doc
}

// foreignVolume creates a volume with LVM and qemu-img.
func (a *administrator) foreignVolume(format string, image shapes.Image) *disk {
	if format == "raw" {
		return a.rawVolume()
	}
	const diskSize = 2 * extent
	l, host, size := Layer{a.newVolume(), format}, a.anyHost(), int64(3*diskSize)
	if image.Small || image.Thin {
		size = extent
	}
	create := []string{"qemu-img", "create", "-f", format, l.Path(), fmt.Sprint(diskSize)}
	if image.Options != "" && !strings.Contains(image.Options, "encrypt") && !strings.Contains(image.Options, "falloc") {
		create = append(create, "-o", image.Options)
	}
	a.lvcreate(host, l.Volume, size)
	if !a.run(host, "", create...) || !a.run(host, "", "lvchange", "-an", l.Volume) {
		violated("an image cannot be created: %s", l.Volume)
	}
	return a.addSpare(l, zeros(diskSize))
}
