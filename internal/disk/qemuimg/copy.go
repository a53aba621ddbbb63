package qemuimg

import (
	"strconv"

	"virtlvm/internal/disk/storage"
)

// Image is one side of a Copy.
type Image struct {
	Name string // a path or a JSONName
	// Format is always given, because a guest controls the content of a raw disk and could mislead a probe.
	Format string
	// Direct bypasses the page cache, so that a comparison reads the storage. Not every file system supports it.
	Direct bool
}

// Copy describes a copy of a disk, and the comparison that verifies it.
type Copy struct {
	From, To Image
	// Create lets qemu-img write the header of To, which is then a file. Otherwise the image exists.
	Create bool
	// Size limits the comparison to the start of a raw To, which may be larger than From. To must then be a path.
	Size      int64
	Bandwidth int64 // MiB/s; 0 for no limit
	// Options are the creation options of a qcow2 To; see Format.
	Options []string
	// Empty promises that To reads as zeros.
	Empty bool
	// Unordered allows parallel writes to a qcow2 To, whose clusters may then be out of order by a few MiB.
	Unordered bool
	// Backing is the backing image of both sides; only the top layer is copied.
	Backing string
	Bitmaps bool // copy the consistent dirty bitmaps too
	// Salvage copies zeros in place of what cannot be read. It reports no progress, to avoid a warning for each sector.
	Salvage bool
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
	add(c.Unordered || !c.Create && c.To.Format == storage.Raw, "-W") // parallel writes cannot fragment a raw volume
	add(c.Unordered, "-m", "16")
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
