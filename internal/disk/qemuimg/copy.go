package qemuimg

import (
	"strconv"

	"virtlvm/internal/disk/storage"
)

// Image is one side of a Copy.
type Image struct {
	Name string `json:"name"` // a path or a JSONName
	// Format is always given, because a guest controls the content of a raw disk and could mislead a probe.
	Format string `json:"format"`
	// Direct bypasses the page cache, so that a comparison reads the storage. Not every file system supports it.
	Direct bool `json:"direct,omitempty"`
}

// Copy describes a copy of a disk, and the comparison that verifies it. It is stored in job steps.
type Copy struct {
	From Image `json:"from"`
	To   Image `json:"to"`
	// Create lets qemu-img write the header of To, which is then a file. Otherwise the image exists.
	Create bool `json:"create,omitempty"`
	// Size limits the comparison to the start of a raw To, which may be larger than From. To must then be a path.
	Size      int64 `json:"size,omitempty"`
	Bandwidth int64 `json:"bandwidth,omitempty"` // MiB/s; 0 for no limit
	// Options are the creation options of a qcow2 To; see Format.
	Options []string `json:"options,omitempty"`
	// Empty promises that To reads as zeros.
	Empty bool `json:"empty,omitempty"`
	// Unordered allows parallel writes even if they fragment To; see NeedsExport.
	Unordered bool `json:"unordered,omitempty"`
	// Backing is the backing image of both sides; only the top layer is copied.
	Backing string `json:"backing,omitempty"`
	Bitmaps bool   `json:"bitmaps,omitempty"` // copy the consistent dirty bitmaps too
	// Salvage copies zeros in place of what cannot be read. It reports no progress, to avoid a warning for each sector.
	Salvage bool `json:"salvage,omitempty"`
}

// inParallel reports whether Convert writes without waiting for earlier writes. To then gets its space in the order in which the
// reads complete. That cannot fragment a raw volume, and does no harm if the pieces are large, as those of a raw source are.
func (c Copy) inParallel() bool {
	isRawVolume := !c.Create && c.To.Format == storage.Raw
	return c.Unordered || isRawVolume || c.From.Format == storage.Raw
}

// NeedsExport reports whether only FromExport lets Convert write in parallel. qemu-img copies each piece that is contiguous in
// From by itself, so parallel writes would scatter the clusters of a fragmented image again. An export hides where they are, and
// gets them copied 2 MiB at a time. It also hides layers and bitmaps.
func (c Copy) NeedsExport() bool { return !c.inParallel() && c.Backing == "" && !c.Bitmaps }

// FromExport returns the same copy, given the socket of an export of From.
func (c Copy) FromExport(socket string) Copy {
	export := Node{"driver": "nbd", "server": Node{"type": "unix", "path": socket}}
	c.From = Image{Name: JSONName(Node{"driver": storage.Raw, "file": export}), Format: storage.Raw}
	return c
}

// Written returns the part of To that Convert writes.
func (c Copy) Written() Image {
	to := c.To
	if c.Size > 0 {
		to.Name = JSONName(Node{"driver": to.Format, "size": c.Size, "file": Node{"filename": to.Name}})
	}
	return to
}

// Format returns the command line that writes an empty qcow2 image of a virtual size to To.
func (c Copy) Format(size int64) []string {
	return append(createArgs([]string{"qemu-img"}, c.Options), c.To.Name, strconv.FormatInt(size, 10))
}

// Convert returns the command line that copies.
func (c Copy) Convert() []string {
	argv := []string{"qemu-img", "convert", "-p"}
	add := func(wanted bool, args ...string) {
		if wanted {
			argv = append(argv, args...)
		}
	}
	add(!c.Create, "-n")
	add(c.To.Direct, "-t", "none")
	add(!c.To.Direct, "-t", "writeback") // by default, qemu-img does not flush
	add(c.From.Direct, "-T", "none")
	add(true, "-f", c.From.Format, "-O", c.To.Format)
	add(c.inParallel(), "-W", "-m", "16")
	// Zeros within a cluster save no space, but would split a write, and let other writes take the clusters in between.
	sparse := min(storage.ClusterSize(c.Options), storage.ClusterSize(nil))
	add(c.inParallel() && c.To.Format == storage.Qcow2, "-S", strconv.FormatInt(sparse, 10))
	add(c.Salvage, "--salvage", "-q")
	add(c.Empty, "--target-is-zero")
	add(c.Backing != "", "-B", c.Backing)
	add(c.Bitmaps, "--bitmaps", "--skip-broken-bitmaps")
	add(c.Bandwidth > 0, "-r", strconv.FormatInt(c.Bandwidth<<20, 10))
	return append(argv, c.From.Name, c.To.Name)
}

// Compare returns the command line that fails unless a guest would read the same data from both sides.
func (c Copy) Compare() []string {
	argv, to := []string{"qemu-img", "compare", "-p"}, c.To.Name
	both := c.From.Direct && c.To.Direct
	if both {
		argv = append(argv, "-T", "none")
	}
	if c.Size > 0 || c.To.Direct && !both {
		n := Node{"driver": c.To.Format, "file": Node{"filename": to, "cache.direct": c.To.Direct}}
		if c.Size > 0 {
			n["size"] = c.Size
		}
		to = JSONName(n)
	}
	return append(argv, "-f", c.From.Format, "-F", c.To.Format, c.From.Name, to)
}
