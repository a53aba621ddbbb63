package api

// The command type that gives a guest a CD from a file.
const (
	KindGuestInsert = "guest.insert" // InsertArgs -> DiskResult
)

// InsertArgs copies an ISO image to a new volume, and inserts that as guest.attach does. The volume is deleted with the guest.
type InsertArgs struct {
	Guest  string `json:"guest"`            // name
	File   string `json:"file"`             // absolute path on the executor, which need not be the guest's host
	VG     string `json:"vg,omitempty"`     // by default that of the guest's first disk
	Target string `json:"target,omitempty"` // the CD drive whose medium is replaced; by default the first empty one
	Live   bool   `json:"live,omitempty"`   // change the running guest; alone, only until it stops
	Config bool   `json:"config,omitempty"` // change the definition; alone, not the running guest
}
