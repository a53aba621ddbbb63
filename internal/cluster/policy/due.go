package policy

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"virtlvm/internal/api"
)

const (
	// clockTolerance is how far the clock can be set back without a run being repeated. A result that lies further in the
	// future comes from a wrong clock, and must not suspend the backups.
	clockTolerance = 24 * time.Hour
	// A backup is overdue when the next one is scheduled, but within these limits.
	leastGrace, mostGrace = 15 * time.Minute, 6 * time.Hour
	firstRetry            = time.Minute
)

// Calendar is calendar.Calendar.
type Calendar interface {
	Next(ctx context.Context, event, zone string, after time.Time) (time.Time, error)
}

// Run is the next backup or verification of a guest.
type Run struct {
	Policy      api.BackupPolicy
	UUID, Guest string
	Verify      bool
	Task
	// Due is its scheduled time, which identifies it on all hosts. It is zero if the schedule has no further run.
	Due time.Time
	// At is the time of the next attempt, and Overdue the time by which it should have succeeded.
	At, Overdue time.Time
}

// Ready reports whether the run should be attempted.
func (r Run) Ready(now time.Time) bool { return !r.Due.IsZero() && !now.Before(r.At) }

// Runs returns the next runs of all guests: backups before verifications, and otherwise the earliest first.
func (d Document) Runs(ctx context.Context, c Calendar, now time.Time) (all []Run, failed error) {
	for uuid, g := range d.Guests {
		for name, runs := range g.Runs {
			for _, r := range []Run{{Task: runs.Backup}, {Task: runs.Verify, Verify: true}} {
				if r.Verify && runs.Backup.Succeeded.IsZero() {
					continue
				}
				r.Policy, r.UUID, r.Guest = d.Policies[name], uuid, g.Name
				failed = cmp.Or(failed, r.schedule(ctx, c, now))
				all = append(all, r)
			}
		}
	}
	slices.SortFunc(all, func(a, b Run) int {
		return cmp.Or(cmp.Compare(a.Kind(), b.Kind()), a.At.Compare(b.At), cmp.Compare(a.Guest, b.Guest), cmp.Compare(a.Policy.Name, b.Policy.Name))
	})
	return all, failed
}

// Kind returns the type of the run's first command.
func (r Run) Kind() string {
	if r.Verify {
		return api.KindBackupVerify
	}
	return api.KindBackupCreate
}

func (r *Run) schedule(ctx context.Context, c Calendar, now time.Time) (err error) {
	event, longestPause := r.Policy.Schedule, 4*time.Hour
	if r.Verify {
		event, longestPause = r.Policy.Verify, 24*time.Hour
	}
	if r.Due, err = c.Next(ctx, event, r.Policy.TimeZone, r.Covered); r.Due.IsZero() {
		return err
	}
	following, err := c.Next(ctx, event, r.Policy.TimeZone, r.Due)
	period := cmp.Or(following, r.Due.Add(longestPause)).Sub(r.Due)
	if r.At = r.Due; r.Covered.Sub(now) > clockTolerance {
		r.At = now
	}
	r.Overdue = later(r.At, r.Policy.Since).Add(min(max(period, leastGrace), mostGrace))
	if r.Failures > 0 && r.Failed.Sub(now) < longestPause {
		r.At = later(r.At, r.Failed.Add(min(firstRetry<<(2*min(r.Failures-1, 6)), longestPause, period)))
	}
	return err
}

// Result is the outcome of an attempt.
type Result struct {
	// At is the time of the backup, or when the verification or the failed attempt ended.
	At                time.Time
	Error, PruneError string
}

// Record stores the result of an attempt, unless the run has succeeded elsewhere or its policy no longer applies.
func (d Document) Record(run Run, result Result) {
	runs, selected := d.Guests[run.UUID].Runs[run.Policy.Name]
	task := &runs.Backup
	if run.Verify {
		task = &runs.Verify
	}
	switch {
	case !selected || !task.Covered.Equal(run.Covered) || d.Policies[run.Policy.Name].Dir != run.Policy.Dir:
		return
	case result.Error != "":
		task.Failures, task.Failed, task.Error = max(task.Failures, run.Failures+1), result.At, result.Error
	default:
		if *task = (Task{Covered: result.At, Succeeded: result.At}); run.Due.Sub(result.At) <= clockTolerance {
			task.Covered = later(result.At, run.Due)
		}
		if !run.Verify {
			runs.PruneError = result.PruneError
		}
	}
	d.Guests[run.UUID].Runs[run.Policy.Name] = runs
}

// Status describes the guests that have runs.
func (d Document) Status(all []Run, now time.Time) (list []api.BackupStatus) {
	for _, r := range all {
		if r.Verify {
			continue
		}
		runs := d.Guests[r.UUID].Runs[r.Policy.Name]
		s := api.BackupStatus{
			Guest: r.Guest, UUID: r.UUID, Policy: r.Policy.Name, Dir: r.Policy.Dir, Excluded: d.Guests[r.UUID].Excluded, State: api.BackupOK,
			LastSuccess: r.Succeeded, LastVerified: runs.Verify.Succeeded, NextRun: r.At,
			Overdue: !r.Due.IsZero() && now.After(r.Overdue), Problem: cmp.Or(r.Error, runs.Verify.Error, runs.PruneError),
		}
		switch {
		case s.Problem != "":
			s.State = api.BackupFailed
		case s.Overdue:
			s.State, s.Problem = api.BackupOverdue, fmt.Sprintf("the backup that was due at %s UTC has not finished; check the guest's host and its 'virtlvm command list'", r.Due.Format(time.DateTime))
		case r.Ready(now):
			s.State = api.BackupDue
		case r.Succeeded.IsZero():
			s.State = api.BackupPending
		}
		list = append(list, s)
	}
	return list
}
