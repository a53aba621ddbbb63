package api

import "time"

// RouteSelftest is GET -> SelftestResult, of the last or current self-test that this host has run.
const RouteSelftest = "/v1/selftest"

// The command type that tests the cluster with a temporary guest.
const (
	KindClusterSelftest = "cluster.selftest" // SelftestArgs -> SelftestResult
)

// SelftestGuestPrefix begins the name of that guest.
const SelftestGuestPrefix = TestGuestPrefix + "self-"

// SelftestArgs starts a self-test.
type SelftestArgs struct {
	VG string `json:"vg,omitempty"` // volume group of the temporary guest; by default the first shared one
}

// SelftestResult is the state of a self-test. The command fails unless it has passed.
type SelftestResult struct {
	Version  int            `json:"version"` // of this format
	Host     string         `json:"host"`
	Command  int64          `json:"command"` // ID on that host
	Guest    string         `json:"guest"`
	Started  time.Time      `json:"started"`
	Finished time.Time      `json:"finished,omitzero"`
	Passed   bool           `json:"passed"`
	Steps    []SelftestStep `json:"steps"` // those that have ended. After a failure, only the clean-up follows.
}

// SelftestStep is one step of a self-test.
type SelftestStep struct {
	Name    string  `json:"name"`
	State   string  `json:"state"` // one of "PASS", "FAIL", "SKIP"
	Detail  string  `json:"detail,omitempty"`
	Seconds float64 `json:"seconds"` // duration in seconds
}
