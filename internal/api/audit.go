package api

import "time"

// RouteAudit lists what people have done on all hosts.
const RouteAudit = "/v1/audit" // GET ?guest=NAME&user=NAME&since=TIME&until=TIME&limit=N -> AuditLog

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
	Missed  []MissedHost `json:"missed,omitempty"` // the hosts whose entries are missing
}

// AuditEntry is one request that changes something or opens a console, or a start, stop or migration through libvirt.
type AuditEntry struct {
	Time time.Time `json:"time"`
	// The name of the person: the login user or the user behind sudo, rather than root. Absent if it is unknown.
	User string `json:"user,omitempty"`
	Host string `json:"host"` // that received the request
	// A command type such as "guest.delete", a request such as "alarm.silence", or "libvirt.start", "libvirt.stop" or "libvirt.migrate".
	Command   string   `json:"command"`
	CommandID int64    `json:"command_id,omitempty"` // in the journal of that host
	Plan      bool     `json:"plan,omitempty"`       // the command was refused in the dry run that precedes a confirmation
	Object    string   `json:"object,omitempty"`
	Guests    []string `json:"guests,omitempty"` // all that it concerns
	Result    string   `json:"result"`           // one of "running", "succeeded", "failed", "refused", "unknown"
	Detail    string   `json:"detail,omitempty"` // the outcome or the reason, abridged
}

// AuditFilter selects entries. An empty field selects all.
type AuditFilter struct {
	Guest string    `json:"guest,omitempty"`
	User  string    `json:"user,omitempty"`
	Since time.Time `json:"since,omitzero"`
	Until time.Time `json:"until,omitzero"`
	Limit int       `json:"limit"`
}
