package api

import "time"

// RouteHandoff reports the live migrations of a guest.
const RouteHandoff = "/v1/handoff" // GET ?guest=NAME or UUID -> GuestHandoff

// GuestHandoff lists the recent live migrations of a guest.
type GuestHandoff struct {
	Guest      string      `json:"guest"`
	UUID       string      `json:"uuid"`
	Migrations []Migration `json:"migrations"` // the current migration, if any, and the last finished one
}

// Migration is one live migration attempt, as recorded by both hosts.
type Migration struct {
	Attempt     string      `json:"attempt"`           // identifier shared by both hosts
	Summary     string      `json:"summary,omitempty"` // the result, for display
	Source      HandoffSide `json:"source"`
	Destination HandoffSide `json:"destination"`
}

// States of one side of a migration.
const (
	HandoffUnderWay = "under way"
	HandoffUnseen   = "end not seen" // the daemon was not running when it ended
	HandoffUnknown  = "unknown"      // see HandoffSide.Problem
)

// HandoffSide is one host's record of a migration.
type HandoffSide struct {
	Host    string        `json:"host"`
	State   string        `json:"state"`           // "under way", "end not seen", "unknown", or the name of the last step
	Label   string        `json:"label,omitempty"` // the state, for display
	Steps   []HandoffStep `json:"steps"`
	Problem string        `json:"problem,omitempty"` // why the host could not be queried
	Ahead   time.Duration `json:"ahead,omitempty"`   // clock offset from this host in nanoseconds, rounded to seconds
}

// HandoffStep is one step of a migration.
type HandoffStep struct {
	Step   string    `json:"step"`
	Label  string    `json:"label,omitempty"` // the step, for display
	At     time.Time `json:"at"`              // by the clock of the recording host
	Detail string    `json:"detail,omitempty"`
}

// HandoffQuery requests a peer's records of a guest's migrations to or from the caller.
type HandoffQuery struct {
	UUID string `json:"uuid"`
}

// HandoffAnswer answers HandoffQuery.
type HandoffAnswer struct {
	Now   time.Time              `json:"now"`
	Sides map[string]HandoffSide `json:"sides"` // by attempt
}
