// Package capacity computes the size of thin volumes, and the reserve and overcommit of volume groups. It does no I/O.
// All sizes are in bytes.
package capacity

import (
	"cmp"

	"virtlvm/internal/base/model"
)

// DefaultStep is the default of thin.min_step.
const DefaultStep = 512 << 20

// minHeadroom is the least that Headroom is scaled down to.
const minHeadroom = 8 << 20

// Policy is the section [thin] of the configuration.
type Policy struct {
	Step           int64 // see Headroom; 0 means DefaultStep
	ReservePercent int64 // share of a VG that is kept for the growth of thin volumes
	WarnPercent    int64 // allocated share of an overcommitted VG that raises a warning; 0 disables it
}

// Headroom returns the unused space of a new thin volume, which is also the minimum extension step. It is Step, scaled
// up for a large disk, whose guest can write gigabytes during one extension, and down for a small disk and for a VG with
// little free space.
func (p Policy) Headroom(virtual, free int64) int64 {
	step := cmp.Or(p.Step, DefaultStep)
	return min(max(step, min(virtual/256, 8*min(step, DefaultStep))), max(minHeadroom, min(virtual/4, free/8)))
}

// Stride returns the least extension of a large volume. Each extension can add a segment to the metadata of the VG, so it
// rises with the volume's size. It is limited by the size of the full image, and leaves most free space to other volumes.
func Stride(size, full, free int64) int64 { return max(0, min(size/16, 64<<30, full-size, free/8)) }

// Group is the capacity of a volume group.
type Group struct {
	Policy
	Name               string
	Extent, Size, Free int64
	// Growth is what the thin volumes would add if their guests wrote every block.
	Growth int64
	// Scratch is the size of the temporary volumes of backups and tests.
	Scratch  int64
	Metadata Metadata
}

// Add accounts for the growth of a volume.
func (g *Group) Add(v model.Volume) {
	if v.HasTag(model.TagScratch) {
		g.Scratch += v.Size
	}
	if v.Thin() && !v.HasTag(model.TagShared) && !v.HasTag(model.TagSuperseded) {
		g.Growth = min(g.Growth+max(0, v.TaggedSize()-v.Size), 1<<62)
	}
}

// Reserve returns the free space that only existing thin volumes may take. It is 0 if nothing can grow.
func (g Group) Reserve() int64 { return min(g.Growth, g.Size/100*g.ReservePercent) }

// Available returns the space for new volumes.
func (g Group) Available() int64 { return max(0, g.Free-g.Reserve()) }

// ScratchRoom returns what the scratch volumes may still take. Together, they get half of what would be Available without them.
func (g Group) ScratchRoom() int64 { return max(0, g.Available()-g.Scratch) / 2 }

// ThinSize returns the size, in whole extents, of a thin volume whose image takes used bytes.
func (g Group) ThinSize(virtual, used int64) int64 {
	const bitmapShare = 1 << 16 // room for eight dirty bitmaps
	headroom := min(g.Headroom(virtual, g.Free-used), max(virtual-used, 1<<20))
	extent := max(g.Extent, 1)
	size := used + max(headroom, virtual/bitmapShare)
	return (size + extent - 1) / extent * extent
}
