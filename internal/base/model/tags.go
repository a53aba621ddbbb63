package model

// Tags that describe a volume's contents. They are permanent.
const (
	// TagFormat + "raw" or "qcow2" declares the format. It is never probed, because a guest controls the contents.
	TagFormat = "virtlvm.format="
	// TagBacking + LV uuid identifies the backing volume of a qcow2 image.
	TagBacking = "virtlvm.backing="
	// TagMedium marks an installation medium that was copied for one guest, and is deleted with its last user.
	TagMedium = "virtlvm.medium"
)

// Format returns the tagged format, or "".
func (v Volume) Format() string {
	format, _ := v.HasTagOf(TagFormat)
	return format
}
