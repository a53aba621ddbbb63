package api

import "time"

// Routes of silences.
const (
	RouteSilences  = "/v1/alarms/silences"  // GET -> []Silence
	RouteSilence   = "/v1/alarms/silence"   // POST SilenceRequest -> Replication
	RouteUnsilence = "/v1/alarms/unsilence" // POST UnsilenceRequest -> Replication
)

// Severities of an Alarm.
const (
	SeverityCritical = "critical"
	SeverityWarning  = "warning"
)

// Alarm is a condition that needs attention.
type Alarm struct {
	// Identifies the condition for as long as it lasts, such as "host/host2".
	Key      string   `json:"key,omitempty"`
	Kind     string   `json:"kind"`     // such as "break-glass", "pending", "problem", "host", "guest", "network" or "check"
	Severity string   `json:"severity"` // one of "critical", "warning"
	Title    string   `json:"title"`
	Detail   string   `json:"detail,omitempty"`
	Remedy   string   `json:"remedy,omitempty"` // absent if the detail includes it
	Hosts    []string `json:"hosts,omitempty"`  // the hosts that report it
	// Remedies are commands that the remedy or the detail advises. They can advise others too.
	Remedies []Remedy `json:"remedies,omitempty"`
	// When it was first found. Absent in a status for an alarm that its other fields imply.
	Since time.Time `json:"since,omitzero"`
	// The affected objects, such as guests, by the stable name of each cause.
	Causes map[string][]string `json:"causes,omitempty"`
	// GuestNames are the guests that the alarm is about, for its entry in the log. It stays on the host that has raised it.
	GuestNames []string `json:"-"`
	// The keys under which release 0.2.0 reported the condition on each host. A silence of one of them applies too.
	FormerKeys []string `json:"former_keys,omitempty"`
	// The number of affected guests, if a backup policy fails for more than one.
	Guests int `json:"guests,omitempty"`
	// Present while the alarm is silenced. Only /v1/alarms sets it.
	SilencedUntil time.Time `json:"silenced_until,omitzero"`
}

// Silence keeps an alarm out of notifications and of the exit code of `virtlvm alarm list`.
type Silence struct {
	Key   string    `json:"key"`
	Until time.Time `json:"until"`
}

// SilenceRequest silences an alarm on all hosts. The alarm need not be raised yet.
type SilenceRequest struct {
	Key     string `json:"key"`
	Seconds int64  `json:"seconds"` // duration in seconds, at most 366 days
}

// UnsilenceRequest ends a silence.
type UnsilenceRequest struct {
	Key string `json:"key"`
}

// Replication is the result of a change to a setting that every host stores.
type Replication struct {
	Hosts  []string     `json:"hosts"`            // the hosts that have stored the change
	Missed []MissedHost `json:"missed,omitempty"` // the others, which receive it when they can be reached
	// Warnings describe what the change puts at risk.
	Warnings []string `json:"warnings,omitempty"`
}

// MissedHost is a host that has not received a change.
type MissedHost struct {
	Host    string `json:"host"`
	Problem string `json:"problem"`
	// Only in an AuditLog: the time from which its entries may be missing. Absent if all may be.
	Since time.Time `json:"since,omitzero"`
}

// RoutePeerAlarms is the path on which hosts exchange alarms and their settings.
const RoutePeerAlarms = "/v1/peer/alarms"
