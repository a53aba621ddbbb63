package chain

import "virtlvm/internal/libvirt/domain"

// Limits on the images in the backing chain of a disk, including the writable one.
const (
	// MaxDepth limits the chains that snapshots make.
	MaxDepth = 32
	// PortableDepth is what every libvirt can run; see LimitsDepth.
	PortableDepth = 20
)

// LimitsDepth reports whether a libvirt, given as major * 1,000,000 + minor * 1,000 + release, needs PortableDepth. From 10.8
// to 11.10, it cannot parse a reply of QEMU that nests more than 32 levels. Each image takes one, and the rest is needed for
// the envelope, for bitmaps or key slots, and for the filters of block jobs.
func LimitsDepth(libvirt uint64) bool { return libvirt >= 10_008_000 && libvirt < 12_000_000 }

// Deep returns the disks of a guest that declare more than PortableDepth images.
func Deep(dom *domain.Domain) (disks []domain.Disk) {
	for _, disk := range dom.Disks {
		if 1+len(disk.Backing) > PortableDepth {
			disks = append(disks, disk)
		}
	}
	return disks
}
