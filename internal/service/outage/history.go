package outage

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/clusterlog"
)

// Limits of what is read from the log.
const (
	maxOutages = 10 // of one host
	maxOfAll   = 30
	maxEntries = 10
	// maxSearched exceeds the entries that a host has recorded about others between two of its own.
	maxSearched = 200
	maxCrashes  = 5000
)

var outageTypes = []string{api.LogHostFailed, api.LogHostSilent, api.LogHostShutDown}

func filter(limit int, host string) api.LogFilter {
	return api.LogFilter{AuditFilter: api.AuditFilter{Limit: limit}, On: host}
}

// outages returns the latest outages of a host, or of all, newest first.
func (w *Watch) outages(host string) (all []api.HostOutage, _ error) {
	entries, err := w.Log.Find(filter(maxSearched, host), outageTypes...)
	if err != nil {
		return nil, fmt.Errorf("cannot read the outages in the log: %w", err)
	}
	for _, e := range entries {
		if e.Outage != nil && (host == "" || e.Outage.Host == host) {
			all = append(all, *e.Outage)
		}
	}
	slices.SortStableFunc(all, func(a, b api.HostOutage) int { return b.Noticed.Compare(a.Noticed) })
	return all, nil
}

// boots returns the latest boots of a host, newest first. Each has its findings.
func (w *Watch) boots(host string) ([]api.LogEntry, error) {
	entries, err := w.Log.Find(filter(maxOutages, host), api.LogHostBooted)
	if err != nil {
		return nil, fmt.Errorf("cannot read the boots in the log: %w", err)
	}
	return slices.DeleteFunc(entries, func(e api.LogEntry) bool { return e.Found == nil || e.Host != host }), nil
}

// Lost takes a run that has ended with its host, before its restart changes the record. It returns when that host was last known to
// work, or zero.
func (w *Watch) Lost(run Run) time.Time {
	if run.Boot != "" {
		w.update(run.Host, func(h *observed) {
			maps.DeleteFunc(h.lost, func(_ string, other Run) bool { return other.Boot != run.Boot })
			h.lost[run.UUID] = run
			h.judgeUntil = w.Now().Add(attention)
		})
	}
	return w.lastWorkedIn(run.Host, run.Boot)
}

func (w *Watch) lastWorkedIn(host, boot string) time.Time {
	outages, _ := w.outages(host) //nolint:errcheck // the observations remain
	i := slices.IndexFunc(outages, func(o api.HostOutage) bool { return isDown(o) && (o.Boot == boot || o.Boot == "" || boot == "") })
	if i >= 0 && (isOpen(outages[i]) || !outages[i].Booted.IsZero()) && !outages[i].Began.IsZero() {
		return outages[i].Began
	}

	j := judgement{Watch: w, observed: w.snapshot(host), host: host}
	o := api.HostOutage{Boot: cmp.Or(boot, j.life.boot)}
	o.LastAnswer = j.lifeOf(o).lastAnswer
	j.boots, _ = w.boots(host) //nolint:errcheck // likewise
	j.addBoot(&o)
	return j.lastWorked(o)
}

// History answers api.RouteHostHistory.
func (w *Watch) History(host string) (api.HostHistory, error) {
	history := api.HostHistory{Host: host, Outages: []api.HostOutage{}}
	outages, err := w.outages(host)
	if err != nil {
		return history, err
	}
	limit := maxOfAll
	if host != "" {
		limit = maxOutages
	}
	for _, o := range outages[:min(len(outages), limit)] {
		if o.Guests, err = w.fates(o); err != nil {
			return history, fmt.Errorf("cannot read what became of the guests of %s: %w", o.Host, err)
		}
		history.Outages = append(history.Outages, o)
	}
	if host == "" {
		return history, nil
	}

	history.Entries, err = w.Log.Find(filter(maxEntries, host))
	if err != nil {
		return history, fmt.Errorf("cannot read the log: %w", err)
	}
	hasShutDown := len(outages) > 0 && isOpen(outages[0]) && outages[0].Clean && outages[0].Booted.IsZero()
	if !hasShutDown || host == w.Host { // its last answer is still recent
		history.Booted = w.bootTime(host)
	}
	return history, nil
}

// bootTime returns zero unless the host is known to run.
func (w *Watch) bootTime(host string) time.Time {
	if host == w.Host {
		return w.Now().Add(-w.Uptime()).Round(time.Second)
	}
	if h := w.snapshot(host); w.hasAnsweredLately(&h) && !h.hasLeft {
		return h.life.booted.Round(time.Second)
	}
	return time.Time{}
}

// fates returns the guests of an outage with what became of them.
func (w *Watch) fates(o api.HostOutage) ([]api.OutageGuest, error) {
	since := cmp.Or(o.Began, o.Booted, o.Noticed).Add(-staleness)
	if o.Clean {
		since = since.Add(-departureTime)
	}

	// The entry of the outage has only so many guests.
	crashes := filter(maxCrashes, o.Host)
	crashes.Since = since
	crashes.Until = o.Noticed.Add(staleness)
	entries, err := w.Log.Find(crashes, api.LogGuestCrashed)
	if err != nil {
		return nil, err
	}
	guests := slices.Clone(o.Guests)
	for _, e := range entries {
		if uuid, isOurs := strings.CutPrefix(e.ID, crashID(o, "")); isOurs {
			guests = append(guests, api.OutageGuest{Name: e.Object, UUID: uuid})
		}
	}

	guests = uniqueGuests(guests)
	runs := map[string]Run{}
	for _, run := range w.Runs() {
		runs[run.UUID] = run
	}
	for i, guest := range guests {
		entries, err := w.guestEntries(guest, since)
		if err != nil {
			return nil, err
		}
		guests[i] = fateOf(guest, o, entries, runs[guest.UUID])
	}
	return guests, nil
}

// guestEntries returns the starts, migrations and ends of a guest since a time, oldest first.
func (w *Watch) guestEntries(guest api.OutageGuest, since time.Time) ([]api.LogEntry, error) {
	f := api.LogFilter{AuditFilter: api.AuditFilter{Guest: guest.UUID, Since: since, Limit: maxCrashes}}
	entries, err := w.Log.Find(f, append(clusterlog.RunTypes(), clusterlog.GuestMigrated, api.LogGuestMoved)...)
	slices.Reverse(entries)
	return entries, err
}

func hasArrived(e api.LogEntry) bool { return e.Type == clusterlog.GuestMigrated }

// fateOf follows a guest through its entries, which are oldest first. run is zero unless it is registered and has an open run.
func fateOf(guest api.OutageGuest, o api.HostOutage, entries []api.LogEntry, run Run) api.OutageGuest {
	runsElsewhere := run.Host != "" && run.Host != o.Host
	end := endOfRun(guest, o, entries)
	if end < 0 {
		guest.Fate = fateWithoutEnd(o)
		if runsElsewhere && isOpen(o) {
			guest.Fate = api.FateMoved
			guest.On = run.Host
		}
		if last := lastOnHost(o, entries); hasArrived(last) && last.Host != o.Host && isDown(o) {
			guest.Fate = api.FateMoved
			guest.On = last.Host
		}
		return guest
	}

	guest.Crashed = clusterlog.IsCrash(entries[end])
	later := entries[end+1:]
	next := slices.IndexFunc(later, clusterlog.IsStart)
	if next < 0 {
		guest.Fate = api.FateDown
		if runsElsewhere { // on a host with 0.6.0, which records nothing
			guest.Fate = api.FateStarted
			guest.On = run.Host
		}
		return guest
	}

	start := later[next]
	guest.Fate = api.FateStarted
	if start.Type == api.LogGuestRestarted {
		guest.Fate = api.FateRestarted
	}
	guest.On = start.Host
	guest.Time = start.Time
	guest.DownSeconds = cmp.Or(start.DownSeconds, int64(start.Time.Sub(entries[end].Time).Seconds()))
	return guest
}

// fateWithoutEnd returns the fate of a guest whose end the log lacks.
func fateWithoutEnd(o api.HostOutage) string {
	switch {
	case o.Clean: // its host would have recorded a stop
		return api.FateMoved
	case !o.Booted.IsZero():
		return api.FateUnknown
	case o.Contact == api.ContactAnswers && !o.Expired.IsZero(), !isOpen(o): // a watchdog fires before the expiry
		return api.FateSurvived
	}
	return api.FateUnknown
}

// endOfRun returns the index of the entry with which the run of a guest has ended in an outage, or -1.
func endOfRun(guest api.OutageGuest, o api.HostOutage, entries []api.LogEntry) int {
	if i := slices.IndexFunc(entries, func(e api.LogEntry) bool { return e.ID == crashID(o, guest.UUID) }); i >= 0 {
		return i
	}
	until := cmp.Or(o.Booted, o.Ended)
	end := -1
	for i, e := range entries {
		if e.Host != o.Host || (!until.IsZero() && e.Time.After(until)) {
			continue
		}
		isBeforeOutage := e.Time.Before(o.Began)
		if (clusterlog.IsStart(e) || hasArrived(e)) && isBeforeOutage {
			end = -1
		} else if clusterlog.IsEnd(e) && end < 0 {
			end = i
		}
	}
	return end
}
