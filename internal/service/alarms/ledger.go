package alarms

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
)

const (
	// LedgerPause is the longest time between two observations of this host. Without targets, no round makes one.
	LedgerPause = time.Minute
	// sameAlarm is how much later a host can find what another has found, such as a full VG.
	sameAlarm = 10 * time.Minute
)

// History is the part of clusterlog.Log that has the beginnings and ends of alarms.
type History interface {
	Record(api.LogEntry) api.LogEntry
	Find(f api.LogFilter, types ...string) ([]api.LogEntry, error)
}

// ledger dates the alarms, and logs those of this host.
type ledger struct {
	mu sync.Mutex
	// surveyed has the alarms of the latest survey.
	surveyed []api.Alarm
}

// raised is an alarm of this host that has not ended.
type raised struct {
	Since  time.Time         `json:"since"`
	Entry  string            `json:"entry"` // the ID of its beginning in the log
	Title  string            `json:"title"`
	Guests []string          `json:"guests,omitempty"`
	UUIDs  map[string]string `json:"uuids,omitempty"`
	// NeedsStorage is set for an alarm that a host drops without its storage.
	NeedsStorage bool `json:"needs_storage,omitempty"`
}

// Observed makes an observation for the log, unless a round has just done so.
func (s *Service) Observed(ctx context.Context) { s.report(s.reporter.get(ctx, false)) }

// enter logs the alarms that have begun and ended since the previous report, and gives each in this report its start time.
func (s *Service) enter(r report) {
	s.ledger.mu.Lock()
	defer s.ledger.mu.Unlock()
	st, err := s.store.read()
	if err != nil { // each report would log them again
		return
	}

	current := map[string]raised{}
	for _, a := range alarm.MergeByKey(r.Alarms) {
		known, isKnown := st.Raised[a.Key]
		if !isKnown {
			known = s.logRaised(a)
		}
		current[a.Key] = known
	}
	lacksStorage := alarm.LacksStorage(s.Host, r.Alarms)
	for _, key := range slices.Sorted(maps.Keys(st.Raised)) {
		known := st.Raised[key]
		_, lasts := current[key]
		switch {
		case lasts:
		case !r.Settled, lacksStorage && known.NeedsStorage:
			current[key] = known
		default:
			s.logCleared(key, known)
		}
	}

	for i, a := range r.Alarms {
		r.Alarms[i].Since = current[a.Key].Since
	}
	if !maps.EqualFunc(current, st.Raised, func(a, b raised) bool { return a.Entry == b.Entry }) {
		s.store.apply(func(st *state) { st.Raised = current })
	}
}

// logRaised logs the beginning of an alarm, unless another host has just done so.
func (s *Service) logRaised(a api.Alarm) raised {
	since := alarm.Earlier(a.Since, s.Now().UTC())
	recent := api.LogFilter{AuditFilter: api.AuditFilter{Since: since.Add(-sameAlarm), Limit: 1000}, Text: a.Key}
	earlier, err := s.History.Find(recent, api.LogAlarmRaised, api.LogAlarmCleared)
	if err != nil {
		s.Log.Debug("cannot read the log", "err", err) // the alarm may get a second entry
	}
	earlier = slices.DeleteFunc(earlier, func(e api.LogEntry) bool { return e.Object != a.Key })

	// Hosts that find it in the same minute choose the same ID.
	entry := api.LogEntry{
		ID:   fmt.Sprintf("alarm/%s/%d/%d", a.Key, since.Truncate(time.Minute).Unix(), len(earlier)),
		Time: since, Type: api.LogAlarmRaised, Event: true, Object: a.Key, Guests: a.GuestNames, Detail: a.Severity + ": " + alarm.Text(a),
	}
	if isOpen := len(earlier) > 0 && earlier[0].Type == api.LogAlarmRaised; isOpen {
		entry = earlier[0]
	} else {
		entry = s.History.Record(entry)
	}
	return raised{
		Since: alarm.Earlier(since, entry.Time), Entry: entry.ID, Title: a.Title, Guests: entry.Guests, UUIDs: entry.UUIDs,
		NeedsStorage: alarm.Is(a, func(t *alarm.Type) bool { return t.Shared || t.Follows }),
	}
}

func (s *Service) logCleared(key string, a raised) {
	s.History.Record(api.LogEntry{
		ID: a.Entry + "/end", Type: api.LogAlarmCleared, Event: true, Object: key, Guests: a.Guests, UUIDs: a.UUIDs,
		Detail: "ended: " + a.Title, DownSeconds: int64(s.Now().Sub(a.Since).Seconds()),
	})
}

// date gives a start time to the alarms of a survey that no ledger has: those about other hosts, and those of release 0.6.0.
func (s *Service) date(alarms []api.Alarm) {
	s.ledger.mu.Lock()
	defer s.ledger.mu.Unlock()
	seen := slices.Clone(alarms)
	alarm.Date(seen, s.ledger.surveyed, s.Now())
	s.ledger.surveyed = seen
	for i, a := range alarms {
		alarms[i].Since = alarm.Earlier(a.Since, seen[i].Since)
		if host, isAboutHost := strings.CutPrefix(a.Key, "host/"); isAboutHost {
			alarms[i].Since = alarm.Earlier(alarms[i].Since, s.absentSince(host))
		}
	}
}

// absentSince returns when the present outage of a host was noticed, or the zero time.
func (s *Service) absentSince(host string) (since time.Time) {
	latest := api.LogFilter{AuditFilter: api.AuditFilter{Limit: 20}, On: host}
	found, err := s.History.Find(latest, api.LogHostSilent, api.LogHostFailed, api.LogHostShutDown, api.LogHostReturned)
	if err != nil {
		s.Log.Debug("cannot read the log", "err", err)
	}
	for _, e := range found {
		if e.Object != host {
			continue
		}
		if e.Type == api.LogHostReturned {
			break
		}
		since = e.Time
	}
	return since
}
