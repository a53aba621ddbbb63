package clusterlog

import (
	"slices"
	"time"

	"virtlvm/internal/api"
)

// LastChange returns the latest start, stop or crash of a guest, or the zero entry. A stop that has followed a crash is part of that.
func (l *Log) LastChange(uuid string) (api.LogEntry, error) {
	const enough = 50 // refused starts have these types too
	found, err := l.Find(api.LogFilter{AuditFilter: api.AuditFilter{Guest: uuid, Limit: enough}},
		api.LogLibvirtStart, api.LogGuestStarted, api.LogGuestRestarted, api.LogLibvirtStop, api.LogGuestStopped, api.LogGuestCrashed)
	var last api.LogEntry
	for _, e := range found {
		switch {
		case !e.Event && e.Result != api.AuditSucceeded:
		case last.Type == "" && e.Type == api.LogGuestStopped:
			last = e
		case last.Type == "", e.Type == api.LogGuestCrashed && last.Time.Sub(e.Time) < followsCrash:
			return e, err
		default:
			return last, err
		}
	}
	return last, err
}

// followsCrash is how long libvirt or virtlvm takes at most to stop a guest whose operating system has crashed.
const followsCrash = 2 * time.Minute

// LastStart returns the time of the latest start of a guest, unless the log has its end. The guest may have migrated since.
func (l *Log) LastStart(uuid string) (time.Time, error) {
	last, err := l.LastChange(uuid)
	if !slices.Contains([]string{api.LogLibvirtStart, api.LogGuestStarted, api.LogGuestRestarted}, last.Type) {
		return time.Time{}, err
	}
	return last.Time, err
}
