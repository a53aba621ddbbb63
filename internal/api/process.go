package api

// Routes of `virtlvm run`.
const (
	RouteProcessHold    = "/v1/processes/hold"    // POST ProcessHoldRequest -> Command
	RouteProcessRelease = "/v1/processes/release" // POST ProcessReleaseRequest -> ProcessRelease
)

// ProcessHoldRequest selects the volumes to hold, with their backing chains, until the calling process exits.
type ProcessHoldRequest struct {
	Program string   `json:"program"`           // name of the process in messages
	Guest   string   `json:"guest,omitempty"`   // name of a stopped guest that is defined on this host
	Volumes []string `json:"volumes,omitempty"` // "vg/lv"
	Shared  bool     `json:"shared,omitempty"`  // the process only reads
	Format  string   `json:"format,omitempty"`  // of the volumes whose format is unknown, one of "raw", "qcow2"
}

// ProcessReleaseRequest names a process that has exited.
type ProcessReleaseRequest struct {
	PID int `json:"pid"` // process ID
}

// ProcessRelease reports the volumes of a process that could not be released.
type ProcessRelease struct {
	Remaining []string `json:"remaining,omitempty"` // one explanation per volume
}
