package policy

import (
	"time"
)

// Latest is the last backup that a policy has created of a guest. It reveals the loss of the guest's whole subdirectory.
type Latest struct {
	ID   string `json:"id"`
	Host string `json:"host"`
}

// Loss describes backups that have vanished. Like CopyDamage, it is reported until the backup after the one that replaces them.
type Loss struct {
	Text     string `json:"text"`
	Replaced bool   `json:"replaced,omitempty"`
}

func (l Loss) afterBackup() Loss {
	if l.Text == "" || l.Replaced {
		return Loss{}
	}
	return Loss{Text: l.Text, Replaced: true}
}

// Expected returns the backup that a host must find in a directory, unless there is a later one, or "".
func (d Document) Expected(uuid, dir, host string) (id string) {
	for name, runs := range d.Guests[uuid].Runs {
		p := d.Policies[name]
		isOnAnotherDisk := p.Mount == "" && runs.Latest.Host != host
		if p.Dir == dir && !isOnAnotherDisk {
			id = max(id, runs.Latest.ID)
		}
	}
	return id
}

// SetLoss records that backups of a guest have vanished from a directory, and reports whether that is news.
func (d Document) SetLoss(uuid, dir, text string) (changed bool) {
	for name, runs := range d.Guests[uuid].Runs {
		if d.Policies[name].Dir == dir && runs.Loss.Text != text {
			runs.Loss = Loss{Text: text}
			d.Guests[uuid].Runs[name] = runs
			changed = true
		}
	}
	return changed
}

// Forget stops expecting the backups of a guest in a directory, before a deletion. It reports whether any was expected.
func (d Document) Forget(uuid, dir string) (changed bool) {
	for name, runs := range d.Guests[uuid].Runs {
		if d.Policies[name].Dir == dir && runs.Latest.ID != "" {
			runs.Latest = Latest{}
			d.Guests[uuid].Runs[name] = runs
			changed = true
		}
	}
	return changed
}

// Request makes a backup due at once, even during the pause after a failure. It does nothing if one was attempted since then.
func (g Guest) Request(policy string, at time.Time) {
	runs, isSelected := g.Runs[policy]
	lastAttempt := later(runs.Backup.Succeeded, runs.Backup.Failed)
	isAnswered := lastAttempt.After(at) && lastAttempt.Sub(at) <= clockTolerance
	if isSelected && !isAnswered {
		runs.Requested = later(runs.Requested, at)
		g.Runs[policy] = runs
	}
}

// applyRequest brings a scheduled run forward.
func (r *Run) applyRequest(now time.Time) {
	if r.Requested.IsZero() {
		return
	}
	if r.Due.IsZero() || r.Requested.Before(r.Due) {
		r.Due = r.Requested
		r.Overdue = r.Due.Add(mostGrace)
	}
	r.At = r.Due
	if r.At.After(now) { // the clocks of the hosts differ
		r.At = now
	}
	if r.Failed.After(r.Requested) { // it has given way to a guest
		r.pause(now, firstRetry, firstRetry)
	}
}
