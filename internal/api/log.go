package api

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// RouteLog lists what people have done and what has happened, on all hosts.
const RouteLog = "/v1/log" // GET ?guest=NAME&on=HOST&user=NAME&text=WORDS&since=TIME&until=TIME&after=CURSOR&limit=N -> Log

// Types of the events in the log, besides the kinds of incidents. The part before the dot is the kind of the incident in Status.
const (
	LogGuestCrashed   = "guest.crashed"   // its QEMU process, its operating system or its host has failed
	LogGuestPaused    = "guest.paused"    // nobody has asked for that
	LogGuestResumed   = "guest.resumed"   // after guest.paused
	LogGuestRestarted = "guest.restarted" // automatically
	LogGuestMoved     = "guest.moved"     // automatically
	LogGuestStarted   = "guest.started"   // by virtlvm, as for a command
	LogGuestStopped   = "guest.stopped"   // by virtlvm, or after a crash that has its own entry

	// What other clients of libvirt do. These entries are in the audit log.
	LogLibvirtStart   = "libvirt.start"
	LogLibvirtStop    = "libvirt.stop"
	LogLibvirtMigrate = "libvirt.migrate"

	LogHostSilent   = "host.silent"   // it renews its leases, and does not answer
	LogHostFailed   = "host.failed"   // it has stopped renewing its leases
	LogHostShutDown = "host.shutdown" // cleanly
	LogHostReturned = "host.returned" // after one of those three
	LogHostBooted   = "host.booted"   // with what it has found about the end of its previous boot

	LogBackupFailed = "backup.failed" // that of a policy
	LogAlarmRaised  = "alarm.raised"
	LogAlarmCleared = "alarm.cleared"
	LogEntriesLost  = "log.lost" // a host has begun its log anew
)

// Log is the newest part of the log of the cluster.
type Log struct {
	Entries []LogEntry `json:"entries"`        // newest first
	More    bool       `json:"more,omitempty"` // further entries match
	Gaps    []LogGap   `json:"gaps,omitempty"` // never in the answer to a request with "after"
	// As the parameter "after" of a request to the same host, it selects the entries that have arrived or changed since this answer.
	Cursor int64 `json:"cursor"`
}

// LogGap is a part of the log that may be missing.
type LogGap struct {
	Host    string    `json:"host"`           // whose entries it concerns
	Since   time.Time `json:"since,omitzero"` // absent if all of them may be missing
	Problem string    `json:"problem"`
}

// LogEntry is something that a person has done, or an event.
type LogEntry struct {
	ID   string    `json:"id"` // stays the same when the entry changes, as at the end of its command
	Time time.Time `json:"time"`
	// What a person has done, as the command of an AuditEntry, or the type of an event, such as "guest.crashed" or "host.failed".
	Type  string `json:"type"`
	Event bool   `json:"event,omitempty"` // it has happened, and is not in the audit log
	Host  string `json:"host"`            // that has recorded it
	// The other hosts that it concerns, such as the one that has failed, or that has executed the command.
	Hosts  []string `json:"hosts,omitempty"`
	Object string   `json:"object,omitempty"`
	Guests []string `json:"guests,omitempty"` // all that it concerns
	// The UUIDs of those guests by name, as far as they could be found.
	UUIDs  map[string]string `json:"uuids,omitempty"`
	Detail string            `json:"detail,omitempty"` // what has happened, or the outcome or the reason, abridged

	// The following fields are those of AuditEntry, and absent in an event.
	User      string `json:"user,omitempty"`
	Origin    string `json:"origin,omitempty"`
	CommandID int64  `json:"command_id,omitempty"` // in the journal of that host
	Plan      bool   `json:"plan,omitempty"`
	Result    string `json:"result,omitempty"` // one of "running", "succeeded", "failed", "refused", "unknown"

	// The length of the outage that the event has ended, in seconds. Absent if it is unknown.
	DownSeconds int64 `json:"down_seconds,omitempty"`
	// The number of events or refusals of a flood for which the entry stands. It describes the last of them.
	Repeats int `json:"repeats,omitempty"`

	// What is known about the outage, in a host.failed, host.silent or host.shutdown. Delegates never see it.
	Outage *HostOutage `json:"outage,omitempty"`
	// What the host has found, in a host.booted. Delegates never see it.
	Found *BootFindings `json:"found,omitempty"`
}

// Audit returns what the audit log shows of the entry.
func (e LogEntry) Audit() AuditEntry {
	return AuditEntry{
		Time: e.Time, User: e.User, Origin: e.Origin, Host: e.Host, Command: e.Type, CommandID: e.CommandID, Plan: e.Plan,
		Object: e.Object, Guests: e.Guests, Result: e.Result, Detail: e.Detail,
	}
}

// Summary returns the detail, with the length of an outage and the size of a flood.
func (e LogEntry) Summary() string {
	var parts []string
	if e.Detail != "" {
		parts = append(parts, e.Detail)
	}
	if e.DownSeconds > 0 {
		parts = append(parts, "after "+(time.Duration(e.DownSeconds)*time.Second).String())
	}
	if e.Repeats > 1 {
		parts = append(parts, fmt.Sprintf("the last of %d such entries", e.Repeats))
	}
	return strings.Join(parts, ", ")
}

// Concerns reports whether a host has recorded the entry, or is among its Hosts.
func (e LogEntry) Concerns(host string) bool { return e.Host == host || slices.Contains(e.Hosts, host) }

// LogEntry returns the entry as the log has it, without an ID.
func (e AuditEntry) LogEntry() LogEntry {
	return LogEntry{
		Time: e.Time, User: e.User, Origin: e.Origin, Host: e.Host, Type: e.Command, CommandID: e.CommandID, Plan: e.Plan,
		Object: e.Object, Guests: e.Guests, Result: e.Result, Detail: e.Detail,
	}
}

// LogFilter selects entries. An empty field selects all.
type LogFilter struct {
	AuditFilter
	// On selects the entries that concern a host.
	On string
	// Text selects the entries that contain each of its words, in any case.
	Text string
	// After is the Cursor of an earlier answer.
	After int64
}
