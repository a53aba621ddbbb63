package clusterlog

import (
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
)

// GuestMigrated is the type of the event that the destination records when a live migration has completed.
const GuestMigrated = "guest.migrated"

// Prefixes of IDs that tell apart the entries of one type.
const (
	// Mishap is a guest.crashed after which the QEMU process goes on, such as a reset by the guest's watchdog.
	Mishap = "mishap/"
	// EndAfterMishap is the guest.stopped that a Mishap has caused.
	EndAfterMishap = "end/mishap/"
)

// RunTypes returns the types of the entries for which IsStart or IsEnd can be true.
func RunTypes() []string { return slices.Concat(startTypes(), endTypes()) }

func startTypes() []string {
	return []string{api.LogLibvirtStart, api.LogGuestStarted, api.LogGuestRestarted}
}

func endTypes() []string {
	return []string{api.LogLibvirtStop, api.LogGuestStopped, api.LogGuestCrashed}
}

// IsStart reports whether a run of a guest has begun with an entry.
func IsStart(e api.LogEntry) bool {
	return slices.Contains(startTypes(), e.Type) && (e.Event || e.Result == api.AuditSucceeded)
}

// IsEnd reports whether a run of a guest has ended with an entry.
func IsEnd(e api.LogEntry) bool {
	return slices.Contains(endTypes(), e.Type) && !strings.HasPrefix(e.ID, Mishap)
}

// IsCrash reports whether a run has ended with an entry although nobody has asked for that.
func IsCrash(e api.LogEntry) bool {
	return IsEnd(e) && (e.Type == api.LogGuestCrashed || strings.HasPrefix(e.ID, EndAfterMishap))
}

// LastChange returns the latest start or end of a guest, or the zero entry.
func (l *Log) LastChange(uuid string) (api.LogEntry, error) {
	const enough = 100 // refused starts and mishaps have these types too
	found, err := l.Find(api.LogFilter{AuditFilter: api.AuditFilter{Guest: uuid, Limit: enough}}, RunTypes()...)
	if i := slices.IndexFunc(found, func(e api.LogEntry) bool { return IsStart(e) || IsEnd(e) }); i >= 0 {
		return found[i], err
	}
	return api.LogEntry{}, err
}

// LastStart returns the time of the latest start of a guest, unless the log has its end. The guest may have migrated since.
func (l *Log) LastStart(uuid string) (time.Time, error) {
	last, err := l.LastChange(uuid)
	if !IsStart(last) {
		return time.Time{}, err
	}
	return last.Time, err
}
