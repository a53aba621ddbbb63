package backupdir

import "slices"

// Identity distinguishes an image of a guest's disk from any other with the same name.
type Identity struct {
	Volume string `json:"volume,omitempty"` // UUID of the LV
	Path   string `json:"path,omitempty"`   // of any other image
	Inode  uint64 `json:"inode,omitempty"`
	// Modified is the modification time of a backing file, in nanoseconds.
	Modified int64 `json:"modified,omitempty"`
	// Exposed changes whenever a program other than QEMU gets write access to the LV; see model.TagExposed.
	Exposed string `json:"exposed,omitempty"`
}

// Same reports whether both are one image, although it may have been modified.
func (i Identity) Same(other Identity) bool {
	other.Modified = i.Modified
	other.Exposed = i.Exposed
	return i == other
}

// Comparison describes how a whole disk was compared with the parent of its increment.
type Comparison struct {
	Reason string `json:"reason"`
	// Missed is the size of the blocks that differed although the dirty bitmap should have marked them, in bytes.
	Missed int64 `json:"missed,omitempty"`
}

// Compared reports whether the disk was compared with its parent.
func (d Disk) Compared() bool { return d.Comparison.Reason != "" }

// Exact reports whether each disk was copied in full or compared, so that the backup relies on no dirty bitmap.
func (m Manifest) Exact() bool {
	return !slices.ContainsFunc(m.Disks, func(d Disk) bool { return d.Parent != "" && !d.Compared() })
}
