package model

// Tags of a volume that a restore has created for the original guest. Their value is the ID of the backup, a slash, and the time
// of the restore in Unix nanoseconds.
const (
	// TagRestored means that the restore has replaced the guest's volumes.
	TagRestored = "virtlvm.restored="
	// TagRecovered means that the guest had none.
	TagRecovered = "virtlvm.recovered="
)
