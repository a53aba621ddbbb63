package api

// Values of DiskCopy.Kind.
const (
	CopyOfImport  = "import"
	CopyOfRestore = "restore"
)

// Values of DiskCopy.State.
const (
	CopyRunning  = "copying"
	CopyWaiting  = "waiting"  // for its guest to start, for its source, or for its turn
	CopyChanged  = "changed"  // the source was modified, so the guest cannot continue
	CopyComplete = "complete" // the disk no longer needs the source of its import
)

// DiskCopy is the copy that fills a disk while its guest already runs.
type DiskCopy struct {
	Kind  string `json:"kind"`  // "import" or "restore"
	State string `json:"state"` // "copying", "waiting", "changed" or, for an import, "complete"
	// Sources are the files of an import. They must remain until the copies of all the guest's disks are complete.
	Sources []string `json:"sources,omitempty"`
	Done    int64    `json:"done,omitempty"`  // bytes, while it is copying
	Total   int64    `json:"total,omitempty"` // bytes; absent if unknown
	Left    int64    `json:"left,omitempty"`  // estimated seconds; absent if unknown
}
