package api

import "time"

// RouteAudit lists what people have done on all hosts.
const RouteAudit = "/v1/audit" // GET ?guest=NAME&user=NAME&since=TIME&until=TIME&limit=N -> AuditLog

// HeaderOrigin has the USER@HOST of a remote client, for AuditEntry.Origin.
const HeaderOrigin = "Virtlvm-Origin"

// HeaderDisplay has a random token. The queries with the same token make up one display, and share what the daemon reads.
// So do the requests for plans.
const HeaderDisplay = "Virtlvm-Display"

// Values of AuditEntry.Result, besides Unknown.
const (
	AuditRunning   = "running"
	AuditSucceeded = "succeeded"
	AuditFailed    = "failed"
	AuditRefused   = "refused"
)

// AuditLog is the newest part of the audit logs of all hosts.
type AuditLog struct {
	Entries []AuditEntry `json:"entries"`          // newest first
	More    bool         `json:"more,omitempty"`   // older entries match too
	Missed  []MissedHost `json:"missed,omitempty"` // the hosts whose entries may be incomplete
}

// AuditEntry is one request that changes something or opens a console, or a start, stop or migration through libvirt.
type AuditEntry struct {
	Time time.Time `json:"time"`
	// The name of the person: the login user or the user behind sudo, rather than root. Absent if it is unknown.
	User string `json:"user,omitempty"`
	// Where a request of another machine came from: USER@HOST as its client states them, and the address of its SSH connection.
	Origin string `json:"origin,omitempty"`
	Host   string `json:"host"` // that received the request
	// A command type such as "guest.delete", a request such as "alarm.silence", or "libvirt.start", "libvirt.stop" or "libvirt.migrate".
	Command   string   `json:"command"`
	CommandID int64    `json:"command_id,omitempty"` // in the journal of that host
	Plan      bool     `json:"plan,omitempty"`       // a dry run was refused, such as that before a confirmation
	Object    string   `json:"object,omitempty"`
	Guests    []string `json:"guests,omitempty"` // all that it concerns
	Result    string   `json:"result"`           // one of "running", "succeeded", "failed", "refused", "unknown"
	Detail    string   `json:"detail,omitempty"` // the outcome or the reason, abridged
}

// Action returns the command, and marks a dry run.
func (e AuditEntry) Action() string {
	if e.Plan {
		return e.Command + " (dry run)"
	}
	return e.Command
}

// Actor returns the user, with the origin of a remote request.
func (e AuditEntry) Actor() string {
	if e.Origin != "" {
		return e.User + " (" + e.Origin + ")"
	}
	return e.User
}

// AuditFilter selects entries. An empty field selects all.
type AuditFilter struct {
	Guest string    `json:"guest,omitempty"`
	User  string    `json:"user,omitempty"`
	Since time.Time `json:"since,omitzero"`
	Until time.Time `json:"until,omitzero"`
	Limit int       `json:"limit"`
}
