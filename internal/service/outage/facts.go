package outage

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/clusterlog"
)

// withFacts adds to an outage what this host knows of it. A fact is only added or renewed, so observers never undo each other's.
func (j *judgement) withFacts(o api.HostOutage) api.HostOutage {
	if isDown(o) {
		j.addBoot(&o)
	}
	if o.Ended.IsZero() {
		j.addSigns(&o)
		j.addLeases(&o)
		j.addContact(&o)
	}
	if o.Began.IsZero() {
		o.Began = j.lastWorked(o)
	}
	j.addGuests(&o)
	return o
}

// lifeOf returns the boot in which an outage has begun, or the zero value if this host has no answer from it.
func (j *judgement) lifeOf(o api.HostOutage) life {
	for _, l := range []life{j.life, j.former} {
		if l.boot == o.Boot && l.boot != "" && j.host != j.Host {
			return l
		}
	}
	return life{}
}

func (j *judgement) addSigns(o *api.HostOutage) {
	l := j.lifeOf(*o)
	isAfterSilence := o.Type != api.LogHostFailed && l.lastAnswer.After(o.Noticed)
	if isAfterSilence || l.lastAnswer.IsZero() {
		return
	}
	if len(l.figures) > 0 && (l.lastAnswer.After(o.LastAnswer) || len(o.Figures) == 0) {
		o.Figures = l.figures
		o.Lines = l.lines
	}
	o.LastAnswer = latestOf(o.LastAnswer, l.lastAnswer)
}

func (j *judgement) addLeases(o *api.HostOutage) {
	if o.Type != api.LogHostFailed {
		return
	}
	lastAnswer := j.lifeOf(*o).lastAnswer
	lost := j.lostVGs()
	var first time.Time
	for _, vg := range lost {
		r := j.leases[vg]
		o.Outlived = o.Outlived || (r.lag > 0 && lastAnswer.After(r.failedAt))
		if r.lag > 0 && !r.seen.IsZero() && (first.IsZero() || r.seen.Before(first)) {
			first = r.seen
		}
	}
	o.LastRenewal = cmp.Or(o.LastRenewal, first)
	o.VGs = api.SortedSet(slices.Concat(o.VGs, lost))

	isExpired := func(r renewal) bool { return r.isLost() && r.state == model.HostDead }
	isFailing := func(r renewal) bool { return r.state == model.HostFail }
	if len(lost) > 0 && j.anyLease(isExpired) && !j.anyLease(isFailing) {
		o.Expired = cmp.Or(o.Expired, j.now)
	}
}

func (j *judgement) addContact(o *api.HostOutage) {
	isSpecific := o.Contact == api.ContactNoRoute || o.Contact == api.ContactNoDaemon
	switch {
	case o.Type == api.LogHostShutDown:
	case !o.Booted.IsZero():
		if !isSpecific {
			o.Contact = api.ContactFailed
		}
	case j.misses > 0:
		// An observer that cannot reach it does not contradict one that has had an answer since.
		if !isSpecific && (o.Contact != api.ContactAnswers || !j.quietSince.Before(o.LastAnswer)) {
			o.Contact = j.contact
		}
	case o.Type == api.LogHostFailed && o.Outlived && !j.lifeOf(*o).lastAnswer.Before(o.LastAnswer):
		o.Contact = api.ContactAnswers
	}
}

// addBoot adds the boot that has followed the outage, with what the host has found.
func (j *judgement) addBoot(o *api.HostOutage) {
	for _, boot := range slices.Backward(j.boots) {
		follows := boot.Found.Previous == o.Boot && o.Boot != ""
		if o.Boot == "" {
			follows = boot.Time.After(o.Noticed)
		}
		// A host that has returned from an outage can end later in the same boot.
		isPartOfIt := o.Ended.IsZero() || !o.Booted.IsZero() || boot.Time.Before(o.Ended)
		if follows && isPartOfIt && o.Found == nil {
			o.Found = boot.Found
			o.Booted = latestOf(boot.Time, o.Began, o.LastAnswer)
		}
	}
	if o.Booted.IsZero() && o.Ended.IsZero() && j.hasRebooted(*o) {
		o.Booted = latestOf(j.life.booted, o.LastAnswer)
	}
}

// lastWorked returns when the host was last known to work, or zero.
func (j *judgement) lastWorked(o api.HostOutage) time.Time {
	if o.Type == api.LogHostSilent {
		return cmp.Or(o.LastAnswer, j.quietSince)
	}
	var renewed time.Time
	for _, r := range j.leases {
		if !r.isLive() && !r.seen.IsZero() && j.host != j.Host {
			renewed = latestOf(renewed, r.seen.Add(-r.lag))
		}
	}
	if o.Outlived && !renewed.IsZero() { // its guests had no disks while it went on answering
		return renewed
	}
	last := latestOf(renewed, o.LastAnswer)
	if o.Found != nil {
		last = latestOf(last, o.Found.LastEntry)
	}
	return last
}

// addGuests adds the guests that the host was running. Those of a shutdown are known only to the host itself.
func (j *judgement) addGuests(o *api.HostOutage) {
	var guests []api.OutageGuest
	if j.host == j.Host && isDown(*o) {
		guests = j.ownState().lost[o.Boot]
	}
	if !o.Clean && o.Type != api.LogHostShutDown && o.Ended.IsZero() {
		guests = slices.Concat(guests, j.lifeOf(*o).guests)
		for _, run := range slices.Concat(j.runs, j.Runs(), slices.Collect(maps.Values(j.lost))) {
			isOfThatBoot := run.Boot == o.Boot || (o.Booted.IsZero() && (run.Boot == "" || o.Boot == ""))
			if run.Host == j.host && isOfThatBoot {
				guests = append(guests, api.OutageGuest{Name: run.Name, UUID: run.UUID})
			}
		}
	}
	o.Guests = uniqueGuests(slices.Concat(o.Guests, guests))
}

// uniqueGuests sorts guests by name, and keeps the first with each UUID.
func uniqueGuests(guests []api.OutageGuest) []api.OutageGuest {
	seen := map[string]bool{}
	guests = slices.DeleteFunc(guests, func(g api.OutageGuest) bool {
		isRepeated := seen[g.UUID]
		seen[g.UUID] = true
		return isRepeated
	})
	slices.SortStableFunc(guests, func(a, b api.OutageGuest) int { return cmp.Compare(a.Name, b.Name) })
	return guests
}

// recordCrashes records the guests that have ended with their host, once that is certain.
func (j *judgement) recordCrashes(o api.HostOutage) error {
	isDead := !o.Expired.IsZero() && o.Contact != api.ContactAnswers && !j.anyLease(renewal.isLive)
	if o.Type != api.LogHostFailed || (!isDead && o.Booted.IsZero()) {
		return nil
	}
	for _, guest := range o.Guests {
		id := crashID(o, guest.UUID)
		recorded, isRecorded := j.Log.Get(id)
		entries, err := j.guestEntries(guest, cmp.Or(o.Began, o.Booted, o.Noticed).Add(-staleness))
		if err != nil {
			return err
		}
		last := lastOnHost(o, slices.DeleteFunc(entries, func(e api.LogEntry) bool { return e.ID == id }))
		if isRecorded && recorded.Result == "" && hasLeft(o, last) { // the host has brought back its last entries
			recorded.Result = clusterlog.Withdrawn
			j.Log.Revise(recorded)
		}
		if isRecorded || hasLeft(o, last) {
			continue
		}
		at := latestOf(cmp.Or(o.Began, o.Booted, o.Noticed), last.Time).Add(time.Millisecond)
		j.Log.Record(api.LogEntry{
			ID: id, Time: at, Type: api.LogGuestCrashed, Event: true, Hosts: []string{j.host}, Object: guest.Name,
			Guests: []string{guest.Name}, UUIDs: map[string]string{guest.Name: guest.UUID},
			Detail: guest.Name + " has crashed: its host " + j.host + " has failed",
		})
	}
	return nil
}

// lastOnHost returns the last entry with which a guest has come to the failed host or has left it, or the zero entry. entries are
// those from around the beginning of the outage, oldest first.
func lastOnHost(o api.HostOutage, entries []api.LogEntry) (last api.LogEntry) {
	for _, e := range entries {
		isThere := e.Host == o.Host && (o.Booted.IsZero() || !e.Time.After(o.Booted))
		isLaterRun := !isThere && clusterlog.IsStart(e) && e.Time.After(o.Began) && !hasLeft(o, last)
		changesRun := clusterlog.IsStart(e) || clusterlog.IsEnd(e) || e.Type == api.LogGuestMoved
		switch {
		case isLaterRun:
			return last
		case isThere && (changesRun || hasArrived(e)), e.Host != o.Host && hasArrived(e):
			last = e
		}
	}
	return last
}

// hasLeft reports whether the result of lastOnHost shows that the guest was no longer on the failed host.
func hasLeft(o api.HostOutage, last api.LogEntry) bool {
	return clusterlog.IsEnd(last) || last.Type == api.LogGuestMoved || (hasArrived(last) && last.Host != o.Host)
}

func crashID(o api.HostOutage, uuid string) string { return o.ID + "/crashed/" + uuid }
