package outage

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
)

const (
	// silencePatience exceeds the upgrade of a daemon. It is a little less than two rounds.
	silencePatience = 55 * time.Second
	// bootLife is how long after a boot the outage before it can still be added to the log.
	bootLife = time.Hour
	// staleness exceeds the time by which the views of two hosts differ.
	staleness = time.Minute
)

// judgeAll brings the log up to date about the hosts that are in trouble, or were lately. It reads nothing while there are none.
func (w *Watch) judgeAll(ctx context.Context) {
	now := w.Now()
	due := w.hostsWith(func(h *observed) bool { return now.Before(h.judgeUntil) })
	if w.ownState().isInformed && now.Before(w.snapshot(w.Host).judgeUntil) {
		due = append(due, w.Host)
	}
	if len(due) == 0 {
		return
	}
	select {
	case w.judging <- struct{}{}:
		defer func() { <-w.judging }()
	case <-ctx.Done():
		return
	}
	for _, host := range due {
		tolerate.Log(ctx, "record the outage of "+host, w.judge(host)) // the next round tries again
	}
}

// judgement compares what is known of one host with the log.
type judgement struct {
	*Watch
	observed
	host    string
	now     time.Time
	outages []api.HostOutage // newest first
	boots   []api.LogEntry   // likewise
}

func (w *Watch) judge(host string) error {
	outages, err := w.outages(host)
	if err != nil {
		return err
	}
	boots, err := w.boots(host)
	if err != nil {
		return err
	}
	j := judgement{Watch: w, observed: w.snapshot(host), host: host, now: w.Now(), outages: outages, boots: boots}
	if host == w.Host {
		j.life = life{boot: w.Boot, started: w.started, lastAnswer: j.now}
		j.contact = api.ContactAnswers
	}

	if o, isNew := j.newOutage(); isNew {
		if err := j.open(o); err != nil {
			return err
		}
	}
	if len(j.outages) == 0 {
		return nil
	}
	if len(j.outages) > 1 && j.outages[1].Ended.IsZero() {
		j.supersede(j.outages[1], j.outages[0])
	}
	return j.maintain(j.outages[0])
}

// latest returns the newest outage, or the zero value.
func (j *judgement) latest() api.HostOutage {
	if len(j.outages) == 0 {
		return api.HostOutage{}
	}
	return j.outages[0]
}

func isOpen(o api.HostOutage) bool { return o.ID != "" && o.Ended.IsZero() }

// isDown reports whether an outage is more than silence.
func isDown(o api.HostOutage) bool {
	return o.Type == api.LogHostFailed || o.Type == api.LogHostShutDown
}

// newOutage returns an outage that the log lacks.
func (j *judgement) newOutage() (api.HostOutage, bool) {
	o := api.HostOutage{Host: j.host, Type: api.LogHostFailed, Boot: j.presentBoot()}
	if found, isMissed := j.missedEnd(); isMissed {
		o.Boot = found.Previous
		if found.Clean == api.Yes {
			o.Type = api.LogHostShutDown
		}
		return o, true
	}

	isQuiet := j.misses > 0
	isKnownDown := isOpen(j.latest()) && isDown(j.latest())
	switch {
	case j.host == j.Host:
		return o, false
	case j.anyLease(j.isNewlyLost):
		o.Boot = j.renewingBoot()
		return o, true
	case j.hasLeft && j.misses >= 2 && j.contact != api.ContactNoDaemon && !isKnownDown:
		o.Type = api.LogHostShutDown
		return o, true
	case isQuiet && !isOpen(j.latest()) && j.isSilent():
		o.Type = api.LogHostSilent
		return o, true
	}
	return o, false
}

// presentBoot returns the latest boot of the host that is known here, or "".
func (j *judgement) presentBoot() string {
	if len(j.boots) > 0 && (j.life.boot == "" || j.boots[0].Found.Previous == j.life.boot) {
		return j.boots[0].Found.Boot
	}
	return j.life.boot
}

// renewingBoot returns the boot whose lease is lost. A host can boot again before that is noticed.
func (j *judgement) renewingBoot() string {
	booted := j.life.booted
	previous := j.former.boot
	if len(j.boots) > 0 && j.boots[0].Found.Boot == j.presentBoot() {
		booted = j.boots[0].Time
		previous = cmp.Or(j.boots[0].Found.Previous, previous)
	}
	if booted.IsZero() { // with 0.6.0
		booted = j.former.lastAnswer.Add(staleness)
	}
	if previous == "" || j.anyLease(func(r renewal) bool { return r.seen.Add(-r.lag).After(booted) }) {
		return j.presentBoot()
	}
	return previous
}

// missedEnd returns the findings of a recent boot, if the log lacks the end of the boot before it.
func (j *judgement) missedEnd() (api.BootFindings, bool) {
	if len(j.boots) == 0 || j.now.Sub(j.boots[0].Time) > bootLife {
		return api.BootFindings{}, false
	}
	found := *j.boots[0].Found
	isRecorded := slices.ContainsFunc(j.outages, func(o api.HostOutage) bool {
		lastedUntilBoot := isOpen(o) || o.Ended.After(j.boots[0].Time) || (o.Boot != "" && !o.Booted.IsZero())
		return isDown(o) && (o.Boot == found.Previous || o.Boot == "") && lastedUntilBoot
	})
	// Another host leaves it to the host itself unless it has its last signs.
	isWitness := j.host == j.Host || j.former.boot == found.Previous
	return found, found.Previous != "" && isWitness && !isRecorded
}

// isNewlyLost reports whether the end of a lease is an outage that the log lacks.
func (j *judgement) isNewlyLost(r renewal) bool {
	if !r.isLost() {
		return false
	}
	var last api.HostOutage
	if i := slices.IndexFunc(j.outages, isDown); i >= 0 {
		last = j.outages[i]
	}

	switch {
	case r.lag == 0 && j.misses == 0: // with dlm, it has left the lockspace
		return false
	case r.seen.IsZero(): // sanlock takes the lease of a host that has long been dead for failing, until it has watched it expire
		return r.state == model.HostFail && j.misses > 0 && !isOpen(last) && j.now.Sub(last.Ended) > staleness
	case isOpen(last): // it has survived the loss of another VG
		return last.Outlived && !last.Expired.IsZero() && r.seen.After(last.Expired.Add(r.lag))
	}
	return r.seen.After(last.Noticed) && r.seen.After(last.Ended.Add(-staleness))
}

// isSilent reports whether a host that does not answer has been quiet for long, and has renewed its leases meanwhile.
func (j *judgement) isSilent() bool {
	isRenewing := func(r renewal) bool { return r.isLive() && r.seen.After(j.quietSince.Add(r.lag)) }
	isAlive := len(j.leases) == 0 || j.anyLease(isRenewing) // a VG without lvmlockd has no leases
	return isAlive && j.misses >= 2 && j.checkedAt.Sub(j.quietSince) >= silencePatience && j.quietSince.After(j.latest().Ended)
}

func (j *judgement) open(o api.HostOutage) error {
	o.ID = nextID(o, j.outages)
	o.Noticed = latestOf(j.now, j.latest().Noticed.Add(time.Millisecond)) // the clocks of the observers differ
	j.Log.Record(entryOf(completed(j.withFacts(o))))

	stored, isStored := j.Log.Get(o.ID) // another observer may have been first
	if !isStored || stored.Outage == nil {
		return fmt.Errorf("the log has not taken the entry %s", o.ID)
	}
	j.outages = slices.Insert(j.outages, 0, *stored.Outage)
	return nil
}

// supersede ends an outage with the beginning of the next.
func (j *judgement) supersede(o, next api.HostOutage) {
	o.Ended = latestOf(o.Noticed, cmp.Or(next.Began, next.Noticed))
	j.revise(o)
}

// maintain adds to the newest outage what this host knows: its course, its crashed guests and its end.
func (j *judgement) maintain(stored api.HostOutage) error {
	o := j.withFacts(stored)
	if err := j.recordCrashes(o); err != nil {
		return err
	}
	if isOpen(o) {
		o.Ended = j.recordReturn(o)
	}
	if o = completed(o); differs(stored, o) {
		j.revise(o)
	}
	if isOpen(o) && j.contact == api.ContactAnswers && !j.anyLease(renewal.isLost) { // its return is near
		j.update(j.host, func(h *observed) { h.judgeUntil = j.now.Add(attention) })
	}
	return nil
}

func (j *judgement) revise(o api.HostOutage) {
	entry := entryOf(o)
	if stored, isStored := j.Log.Get(o.ID); isStored {
		entry.Time = stored.Time
		entry.Host = stored.Host
	}
	j.Log.Revise(entry)
}

// differs reports whether a revision is worth a write on every host. Newer signs alone are not.
func differs(a, b api.HostOutage) bool {
	essence := func(o api.HostOutage) string {
		return fmt.Sprint(o.Summary, len(o.Evidence), o.Contact, o.Outlived, o.VGs, len(o.Guests), len(o.Figures) > 0, len(o.Lines) > 0,
			o.Found != nil, o.Began.IsZero(), o.Expired.IsZero(), o.Booted.IsZero(), o.Ended.IsZero())
	}
	return essence(a) != essence(b)
}

// recordReturn returns the end of an open outage, or zero if it lasts.
func (j *judgement) recordReturn(o api.HostOutage) time.Time {
	id := o.ID + "/returned"
	if stored, isStored := j.Log.Get(id); isStored {
		return stored.Time
	}
	if !j.hasReturned(o) {
		return time.Time{}
	}

	ended := latestOf(j.now, o.Noticed)
	entry := api.LogEntry{
		ID: id, Time: ended, Type: api.LogHostReturned, Event: true, Hosts: []string{j.host}, Object: j.host, Detail: j.host + " has returned",
	}
	if !o.Began.IsZero() {
		down := max(ended.Sub(o.Began).Round(time.Second), time.Second)
		entry.DownSeconds = int64(down.Seconds())
	}
	j.Log.Record(entry)
	return ended
}

// hasReturned reports whether the host answers, and renews the leases that it had lost.
func (j *judgement) hasReturned(o api.HostOutage) bool {
	if j.contact != api.ContactAnswers || !j.life.lastAnswer.After(o.Noticed) {
		return false
	}
	if o.Type == api.LogHostSilent {
		return j.host != j.Host
	}
	if j.anyLease(func(r renewal) bool { return r.state == model.HostFail }) {
		return false
	}

	isRenewed := func(r renewal) bool { return r.isLive() && (j.host == j.Host || r.seen.After(o.Noticed)) }
	hasRestarted := j.hasRebooted(o) || (o.Clean && j.life.started.After(o.Noticed)) // a soft reboot keeps the ID of the boot
	if hasRestarted || o.Boot == "" {
		return j.anyLease(isRenewed) || (len(j.leases) == 0 && len(o.VGs) == 0)
	}
	isStillLost := func(vg string) bool { return !isRenewed(j.leases[vg]) && !j.leases[vg].left }
	return j.host != j.Host && !o.Clean && !slices.ContainsFunc(o.VGs, isStillLost)
}

func (j *judgement) hasRebooted(o api.HostOutage) bool {
	isAnotherBoot := o.Boot != "" && j.life.boot != "" && j.life.boot != o.Boot
	return isAnotherBoot && j.life.lastAnswer.After(cmp.Or(o.LastAnswer, o.Began))
}

// lostVGs returns the VGs in which the host has been seen to lose its lease.
func (j *judgement) lostVGs() (vgs []string) {
	for _, vg := range slices.Sorted(maps.Keys(j.leases)) {
		if r := j.leases[vg]; r.isLost() && (!r.seen.IsZero() || r.state == model.HostFail) {
			vgs = append(vgs, vg)
		}
	}
	return vgs
}

func latestOf(times ...time.Time) time.Time { return slices.MaxFunc(times, time.Time.Compare) }
