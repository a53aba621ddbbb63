package lookup

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/base/model"
	"virtlvm/internal/libvirt/domain"
)

// Disk is a disk of a definition, in a form that is the same on every host. Removable media are not disks.
type Disk struct {
	Target   string `json:"target"`
	Format   string `json:"format,omitempty"`
	Writable bool   `json:"writable,omitempty"` // by this guest only
	// Layers are the declared images, top first: "vg/lv" for a volume, and otherwise the path. A network disk has none.
	Layers []string `json:"layers,omitempty"`
	// Complete is set if the definition declares the end of the chain.
	Complete bool `json:"complete,omitempty"`
}

// Top returns the image that the guest opens, or "".
func (d Disk) Top() string {
	if len(d.Layers) == 0 {
		return ""
	}
	return d.Layers[0]
}

// volume returns the top image if that is a logical volume.
func (d Disk) volume() (string, bool) {
	return d.Top(), namesVolume(d.Top())
}

// namesVolume reports whether an element of Disk.Layers is a logical volume.
func namesVolume(image string) bool { return image != "" && !strings.HasPrefix(image, "/") }

// agrees ignores the layers that only one of the disks declares, because libvirt reads those from the image headers.
func (d Disk) agrees(other Disk) bool {
	if len(d.Layers) > len(other.Layers) {
		return other.agrees(d)
	}
	ended := d.Complete || len(d.Layers) == 0
	if ended && len(d.Layers) != len(other.Layers) {
		return false
	}
	return d.Format == other.Format && d.Writable == other.Writable && slices.Equal(d.Layers, other.Layers[:len(d.Layers)])
}

func (d Disk) String() string {
	if len(d.Layers) == 0 {
		return "a network disk"
	}
	text := strings.Join(d.Layers, " above ") + ", " + d.Format
	if !d.Writable {
		text += ", read-only or shareable"
	}
	return text
}

// Disks lists the disks of a guest on this host.
func (h Host) Disks(guest *domain.Domain) (all []Disk) {
	for _, drive := range guest.Drives {
		if drive.Device == "cdrom" || drive.Device == "floppy" {
			continue
		}
		disk := Disk{Target: drive.Target}
		if i := slices.IndexFunc(guest.Disks, func(d domain.Disk) bool { return d.Target == drive.Target }); i >= 0 {
			d := guest.Disks[i]
			disk.Format = cmp.Or(d.Source.Format, "raw")
			disk.Writable = d.Role == model.RoleWritable
			disk.Complete = d.ChainEnd
			for _, s := range append([]domain.Source{d.Source}, d.Backing...) {
				disk.Layers = append(disk.Layers, h.ImageName(s))
			}
		}
		all = append(all, disk)
	}
	return all
}

// ImageName returns "vg/lv" for a volume, by whichever path or pool the source names it, and otherwise the path.
func (h Host) ImageName(s domain.Source) string {
	ref, isLV, _ := h.Resolver.Resolve(s) //nolint:errcheck // an unresolved source keeps its path
	if isLV && ref.VG != "" {
		return ref.VG + "/" + ref.LV
	}
	located, err := h.Resolver.Locate(s)
	if err == nil || s.Pool == "" {
		return cmp.Or(located.Path, s.Path)
	}
	return "/pool/" + s.Pool + "/" + s.Volume
}

// differences describes how the disks of a copy differ from those of a reference. It is empty if either is unknown.
func differences(c, reference Copy) (all []string) {
	if !c.described() || !reference.described() {
		return nil
	}
	for _, d := range reference.Disks {
		i := slices.IndexFunc(c.Disks, func(o Disk) bool { return o.Target == d.Target })
		switch {
		case i < 0:
			all = append(all, fmt.Sprintf("%s lacks disk %s (%s)", c.Host, d.Target, d))
		case !d.agrees(c.Disks[i]):
			all = append(all, fmt.Sprintf("disk %s is (%s) on %s but (%s) on %s", d.Target, d, reference.Host, c.Disks[i], c.Host))
		}
	}
	for _, d := range c.Disks {
		if !slices.ContainsFunc(reference.Disks, func(o Disk) bool { return o.Target == d.Target }) {
			all = append(all, fmt.Sprintf("%s has the additional disk %s (%s)", c.Host, d.Target, d))
		}
	}
	return all
}
