package policy

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"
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

// Run is the next backup, upload, verification or test of a guest.
type Run struct {
	Policy      api.BackupPolicy
	UUID, Guest string
	Kind        string // of its first command
	Task
	// Latest is the time of the policy's latest backup, and Copied the ID of the remote's.
	Latest time.Time
	Copied string
	Damage CopyDamage
	// Due is its scheduled time, which identifies it on all hosts. It is zero if the schedule has no further run.
	Due time.Time
	// At is the time of the next attempt, and Overdue the time by which it should have succeeded.
	At, Overdue time.Time
	// Compare means that a backup also compares the disks with their chains.
	Compare bool
	// Requested is that of Runs, for a backup.
	Requested time.Time
}

// Ready reports whether the run should be attempted.
func (r Run) Ready(now time.Time) bool { return !r.Due.IsZero() && !now.Before(r.At) }

// Runs returns the next runs of all guests: backups before tests and verifications, and otherwise the earliest first.
func (d Document) Runs(ctx context.Context, c Calendar, now time.Time) (all []Run, failed error) {
	for uuid, g := range d.Guests {
		for name, runs := range g.Runs {
			for kind, task := range runs.tasks() {
				r := Run{
					Policy: d.Policies[name], UUID: uuid, Guest: g.Name, Kind: kind, Task: *task, Latest: runs.Backup.Succeeded, Copied: runs.Copied,
					Damage: runs.CopyDamage,
				}
				if kind != api.KindBackupCreate && r.Latest.IsZero() || r.Remote() && r.Policy.CopyTo == "" ||
					r.readsCopy() && r.Copied == "" {
					continue
				}
				scheduled := r.schedule(ctx, c, now)
				if scheduled == nil && kind == api.KindBackupCreate {
					r.Requested = runs.Requested
					r.applyRequest(now)
					r.Compare, scheduled = runs.comparisonDue(ctx, c, r.Policy, now)
				}
				failed = cmp.Or(failed, scheduled)
				all = append(all, r)
			}
		}
	}
	slices.SortFunc(all, func(a, b Run) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), a.At.Compare(b.At), cmp.Compare(a.Guest, b.Guest), cmp.Compare(a.Policy.Name, b.Policy.Name))
	})
	return all, failed
}

// tasks are by Run.Kind.
func (r *Runs) tasks() map[string]*Task {
	return map[string]*Task{
		api.KindBackupCreate: &r.Backup, api.KindBackupVerify: &r.Verify, api.KindBackupTest: &r.Test,
		api.KindBackupCopy: &r.Copy, KindVerifyCopy: &r.VerifyCopy, KindTestCopy: &r.TestCopy,
	}
}

func (r *Run) schedule(ctx context.Context, c Calendar, now time.Time) (err error) {
	event, longestPause := r.Policy.Schedule, 4*time.Hour
	switch r.Kind {
	case api.KindBackupCopy:
		return r.scheduleCopy(ctx, c, now)
	case api.KindBackupVerify, KindVerifyCopy:
		event, longestPause = r.Policy.Verify, 24*time.Hour
	case api.KindBackupTest:
		event, longestPause = cmp.Or(r.Policy.Test, api.Never), 24*time.Hour
	case KindTestCopy:
		event = cmp.Or(r.Policy.TestRemote, api.Never)
		longestPause = 24 * time.Hour
	}
	if r.Due, err = c.Next(ctx, event, r.Policy.TimeZone, cmp.Or(r.Covered, r.Policy.Since)); r.Due.IsZero() {
		return err
	}
	following, err := c.Next(ctx, event, r.Policy.TimeZone, r.Due)
	period := cmp.Or(following, r.Due.Add(longestPause)).Sub(r.Due)
	if r.At = r.Due; r.Covered.Sub(now) > clockTolerance {
		r.At = now
	}
	r.Overdue = later(r.At, r.Policy.Since).Add(min(max(period, leastGrace), mostGrace))
	r.pause(now, longestPause, period)
	if r.Kind == KindTestCopy && r.Failures > 0 && !r.Failed.After(now) { // each attempt downloads the guest
		r.At = later(r.At, r.Failed.Add(min(time.Hour<<min(r.Failures-1, 8), period)))
	}
	return err
}

// pause delays the attempt after a failure.
func (r *Run) pause(now time.Time, longest, period time.Duration) {
	if r.Failures > 0 && r.Failed.Sub(now) < longest {
		r.At = later(r.At, r.Failed.Add(min(firstRetry<<(2*min(r.Failures-1, 6)), longest, period)))
	}
}

// Result is the outcome of an attempt.
type Result struct {
	// At is the time of the backup, or when the verification or the failed attempt ended.
	At          time.Time
	Error, Flaw string
	Cause       Cause // of Error
	// Interrupted means that the attempt has given way to a guest, which is no failure.
	Interrupted bool
	Excluded    []string          // from the backup
	Omitted     []api.OmittedDisk // from the backup, for other reasons
	Copied      string            // ID of the remote's latest backup
	Backup      Latest
	Exact       bool // each disk of the backup was compared or copied in full
}

// Record stores the result of an attempt, unless the run has succeeded elsewhere or its policy no longer applies.
func (d Document) Record(run Run, result Result) {
	runs, selected := d.Guests[run.UUID].Runs[run.Policy.Name]
	task := runs.tasks()[run.Kind]
	switch {
	case !selected || !task.Covered.Equal(run.Covered) || d.Policies[run.Policy.Name].Dir != run.Policy.Dir,
		run.Remote() && d.Policies[run.Policy.Name].CopyTo != run.Policy.CopyTo:
		return
	case result.Interrupted:
		task.Failures, task.Failed = max(task.Failures, run.Failures+1), result.At
	case result.Error != "":
		task.Failures, task.Failed, task.Error, task.Cause = max(task.Failures, run.Failures+1), result.At, result.Error, result.Cause
	case run.Kind == api.KindBackupCopy:
		*task, runs.Copied = Task{Covered: run.Latest, Succeeded: result.At}, result.Copied
		runs.CopyDamage = runs.CopyDamage.after(run)
		runs.VerifyCopy.Covered = cmp.Or(runs.VerifyCopy.Covered, result.At)
		if runs.VerifyCopy.Error != "" { // the upload may have replaced a damaged chain
			runs.VerifyCopy.Failed = time.Time{}
		}
	default:
		if *task = (Task{Covered: result.At, Succeeded: result.At}); run.Due.Sub(result.At) <= clockTolerance {
			task.Covered = later(result.At, run.Due)
		}
		if g := d.Guests[run.UUID]; run.Kind == api.KindBackupCreate {
			runs.Omitted = result.Omitted
			runs.Latest = result.Backup
			runs.Loss = runs.Loss.afterBackup()
			if result.Exact {
				runs.Compared = task.Covered
			}
			if runs.setFlaw(result.Flaw); g.ByDisk {
				g.Excluded = result.Excluded
				d.Guests[run.UUID] = g
			}
		}
	}
	if !result.Interrupted && run.Requested.Equal(runs.Requested) {
		runs.Requested = time.Time{}
	}
	d.Guests[run.UUID].Runs[run.Policy.Name] = runs
}

// setFlaw attributes a flaw to damage if there is any, because a prune records the damage at which it stops.
func (r *Runs) setFlaw(flaw string) {
	switch r.Flaw = flaw; {
	case flaw == "":
		r.FlawCause = ""
	case r.Verify.Error != "":
		r.FlawCause = CauseDamage
	default:
		r.FlawCause = CauseOther
	}
}

// SetDamage records what is known to be wrong with a guest's backups in a directory, and reports whether that is news.
// deleted lists backups whose failed tests no longer count.
func (d Document) SetDamage(uuid, guest, dir, damage string, deleted []string) (changed bool) {
	g := d.Tracked(uuid, guest)
	for name, before := range g.Runs {
		runs := before
		runs.Verify.Cause = ""
		if runs.Verify.Error = damage; damage == "" && runs.FlawCause == CauseDamage {
			runs.setFlaw("")
		}
		if runs.failedTestOf(deleted) {
			runs.Test.Error = ""
		}
		if d.Policies[name].Dir == dir && !reflect.DeepEqual(runs, before) {
			g.Runs[name], changed = runs, true
			d.Guests[uuid] = g
		}
	}
	return changed
}

// failedTestOf reports whether the last test has failed for one of the given backups. The document, which all releases share, has
// the ID only within the error.
func (r Runs) failedTestOf(ids []string) bool {
	return slices.ContainsFunc(ids, func(id string) bool { return strings.Contains(r.Test.Error, id) })
}

// Test is the result of a backup's boot.
type Test struct {
	api.BootTest
	Guest, UUID, Host, Dir string
	Failure                string
	// Later lists the later backups in the directory, whose failures remain.
	Later []string
}

// SetTest records the result of a test.
func (d Document) SetTest(t Test) {
	g := d.Tracked(t.UUID, t.Guest)
	if g.Host = cmp.Or(g.Host, t.Host); t.Result != api.TestFailed {
		g.Tested = t.Time
	}
	if t.Result == api.TestBooted {
		g.Booted = t.Time
	}
	for name, runs := range g.Runs {
		if d.Policies[name].Dir == t.Dir && !runs.failedTestOf(t.Later) {
			runs.Test.Error = t.Failure
			g.Runs[name] = runs
		}
	}
	d.Put(t.UUID, g)
}

// Status describes a guest regardless of any policy.
func (g Guest) Status(uuid string) api.BackupStatus {
	return api.BackupStatus{Guest: g.Name, UUID: uuid, State: api.BackupNoPolicy, Excluded: g.Excluded, LastTested: g.Tested, LastBooted: g.Booted}
}

// Status describes the guests of the document.
func (d Document) Status(all []Run, now time.Time) (list []api.BackupStatus) {
	for uuid, g := range d.Guests {
		if len(g.Runs) == 0 {
			list = append(list, g.Status(uuid))
		}
	}
	uploads := map[string]Run{}
	for _, r := range all {
		if r.Kind == api.KindBackupCopy {
			uploads[r.UUID+r.Policy.Name] = r
		}
	}
	for _, r := range all {
		if r.Kind != api.KindBackupCreate {
			continue
		}
		runs, s := d.Guests[r.UUID].Runs[r.Policy.Name], d.Guests[r.UUID].Status(r.UUID)
		s.Policy, s.Dir, s.State = r.Policy.Name, r.Policy.Dir, api.BackupOK
		s.LastSuccess, s.LastVerified, s.NextRun = r.Succeeded, runs.Verify.Succeeded, r.At
		if s.Omitted = runs.Omitted; r.Policy.CopyTo != "" {
			upload := uploads[r.UUID+r.Policy.Name] // there is none before the first backup
			upload.Policy = r.Policy
			s.Copy = copyStatus(upload, runs, now)
		}
		s.Overdue, s.Problem = !r.Due.IsZero() && now.After(r.Overdue), cmp.Or(r.Error, runs.Verify.Error, runs.Test.Error, runs.Flaw)
		s.Problem = cmp.Or(s.Problem, runs.Loss.Text, d.Guests[r.UUID].missedIn(r.Policy))
		s.Requested = runs.Requested
		switch {
		case s.Problem != "":
			s.State = api.BackupFailed
		case s.Overdue:
			s.State, s.Problem = api.BackupOverdue, fmt.Sprintf("the backup that was due at %s UTC has not finished; check the guest's host and its 'virtlvm command list'", r.Due.Format(time.DateTime))
		case r.Policy.Schedule == api.Never && r.Requested.IsZero():
			s.State = api.BackupSuspended
		case r.Ready(now), r.Failures > 0:
			s.State = api.BackupDue
		case r.Succeeded.IsZero():
			s.State = api.BackupPending
		}
		list = append(list, s)
	}
	return list
}
