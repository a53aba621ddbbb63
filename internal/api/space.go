package api

// RouteSpace shows what the managed VGs hold, and what can be freed.
const RouteSpace = "/v1/space" // GET -> []VGSpace

// The command type that deletes leftovers.
const (
	KindVolumePrune = "volume.prune" // PruneArgs -> PruneResult
)

// Values of Volume.Purpose, besides Unknown.
const (
	PurposeDisk       = "disk"       // the current volume of a guest's drive
	PurposeSnapshot   = "snapshot"   // a frozen layer
	PurposeBacking    = "backing"    // any other backing image that is not a template
	PurposeTemplate   = "template"   // also an installation medium
	PurposeLeftover   = "leftover"   // of a move, restore or commit, or a replaced template without users
	PurposeUnattached = "unattached" // no guest has it
	PurposeIncomplete = "incomplete" // a command is writing it, or has failed
	PurposeInternal   = "internal"   // a record, or the scratch volume of a backup
)

// VGSpace divides the space of a managed VG by the purposes of its volumes.
type VGSpace struct {
	VG         string `json:"vg"`
	Size       int64  `json:"size"`       // bytes
	Free       int64  `json:"free"`       // bytes, including the reserve
	Reserve    int64  `json:"reserve"`    // bytes: what only existing thin volumes may take
	Disks      int64  `json:"disks"`      // bytes: the current volumes of guests
	Snapshots  int64  `json:"snapshots"`  // bytes: frozen layers
	Templates  int64  `json:"templates"`  // bytes: also other backing images and installation media
	Leftovers  int64  `json:"leftovers"`  // bytes: what moves, restores and commits have left
	Unattached int64  `json:"unattached"` // bytes: volumes that no guest has
	Other      int64  `json:"other"`      // bytes: leases, records, and volumes that are incomplete or of unknown purpose
	// Gains are the ways to free space, the largest first.
	Gains   []SpaceGain `json:"gains"`
	Problem string      `json:"problem,omitempty"` // why the purpose of some volumes is unknown
}

// Values of SpaceGain.Kind.
const (
	GainPrune     = "prune"
	GainCompact   = "compact"
	GainSnapshots = "snapshots"
	GainDelete    = "delete"
)

// SpaceGain is one way to free space.
type SpaceGain struct {
	// One of "prune", "compact", "snapshots", "delete". The first two lose no current data.
	Kind    string `json:"kind"`
	Bytes   int64  `json:"bytes"`            // bytes, estimated; for snapshots, an upper bound
	Volume  string `json:"volume,omitempty"` // "vg/lv", for "compact" and "delete"
	Guest   string `json:"guest,omitempty"`
	What    string `json:"what"`    // in words
	Command string `json:"command"` // the command line that frees the space, or lists the snapshots
}

// PruneArgs deletes the leftovers of moves, restores and commits that nothing needs.
type PruneArgs struct {
	VG    string `json:"vg,omitempty"`    // only those in this VG
	Guest string `json:"guest,omitempty"` // only those of the guest with this name
	// Only those among these volumes, "vg/lv". They are deleted even if no other volume has their disk.
	Volumes []string `json:"volumes,omitempty"`
}

// PruneResult is the result of volume.prune.
type PruneResult struct {
	Deleted []string    `json:"deleted,omitempty"` // "vg/lv"
	Freed   int64       `json:"freed"`             // bytes
	Kept    []KeptImage `json:"kept,omitempty"`    // the leftovers that may still be needed
}
