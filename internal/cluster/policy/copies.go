package policy

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/record"
)

// The Run.Kind of the verification of an off-site copy, and of its test.
const (
	KindVerifyCopy = api.KindBackupVerify + "-copy"
	KindTestCopy   = api.KindBackupTest + "-copy"
)

// CopyRuns are the parts of Runs that release 0.2.0 would drop.
type CopyRuns struct {
	// Copy has the Backup.Succeeded of the last uploaded backup as its Covered, and Copied is the ID of the remote's latest.
	Copy       Task       `json:"copy,omitzero"`
	Copied     string     `json:"copied,omitempty"`
	VerifyCopy Task       `json:"verify,omitzero"`
	TestCopy   Task       `json:"test,omitzero"`
	CopyDamage CopyDamage `json:"-"` // see remotes
	// Omitted is that of api.BackupStatus.
	Omitted []api.OmittedDisk `json:"omitted,omitempty"`
}

// copies is a section like additions, for the fields that release 0.2.0 would drop.
type copies struct {
	Version  int                   `json:"version"`
	Policies map[string]copyPolicy `json:"policies"`       // by name
	Runs     map[string]CopyRuns   `json:"runs"`           // by "UUID POLICY"
	Tags     map[string][]string   `json:"tags,omitempty"` // of guests, by UUID
}

type copyPolicy struct {
	api.PolicyCopy
	Resume *api.Schedules `json:"resume,omitempty"`
	Tags   []string       `json:"tags,omitempty"`
	// AllOf repeats the tags if a guest needs all of them. Release 0.5.0 keeps it when it replaces the tags, and it is then void.
	AllOf []string `json:"all_of,omitempty"`
}

var copiesSection = record.Section[copies]{
	Document: model.SectionBackupCopies, What: "backup policies", KeepsUnknown: true,
	New:   func(record.Record) *copies { return copiesOf(Document{}) },
	Empty: func(c *copies) bool { return len(c.Policies)+len(c.Runs)+len(c.Tags) == 0 },
}

func copiesOf(d Document) *copies {
	c := &copies{1, map[string]copyPolicy{}, map[string]CopyRuns{}, map[string][]string{}}
	for name, p := range d.Policies {
		if p.PolicyCopy != (api.PolicyCopy{}) || p.Resume != nil || len(p.Tags) > 0 {
			stored := copyPolicy{PolicyCopy: p.PolicyCopy, Resume: p.Resume, Tags: p.Tags}
			if p.AllTags {
				stored.AllOf = p.Tags
			}
			c.Policies[name] = stored
		}
	}
	for uuid, g := range d.Guests {
		if len(g.Tags) > 0 {
			c.Tags[uuid] = g.Tags
		}
		for name, runs := range g.Runs {
			if runs.Copy != (Task{}) || len(runs.Omitted) > 0 {
				c.Runs[uuid+" "+name] = runs.CopyRuns
			}
		}
	}
	return c
}

func (c copies) addTo(d Document) {
	for name, p := range d.Policies {
		p.PolicyCopy, p.Resume, p.Tags = c.Policies[name].PolicyCopy, c.Policies[name].Resume, c.Policies[name].Tags
		p.AllTags = len(p.Tags) > 0 && slices.Equal(p.Tags, c.Policies[name].AllOf)
		d.Policies[name] = p
	}
	for uuid, g := range d.Guests {
		g.Tags = c.Tags[uuid]
		d.Guests[uuid] = g
		for name, runs := range g.Runs {
			runs.CopyRuns = c.Runs[uuid+" "+name]
			g.Runs[name] = runs
		}
	}
}

// Remote reports whether a run accesses a remote. It then runs beside the guest's other runs, so that it delays none.
func (r Run) Remote() bool { return r.Kind == api.KindBackupCopy || r.readsCopy() }

func (r Run) readsCopy() bool { return r.Kind == KindVerifyCopy || r.Kind == KindTestCopy }

// scheduleCopy makes an upload due from the first backup on that the remote lacks. It is overdue after one period of the
// backups, but within limits.
func (r *Run) scheduleCopy(ctx context.Context, c Calendar, now time.Time) error {
	const longestPause, longestLag = time.Hour, 24 * time.Hour
	if r.Covered.Equal(r.Latest) {
		if r.Damage.Open() != "" {
			r.Due = r.Damage.Found
			r.At = now
			r.Overdue = r.Due.Add(longestLag)
			r.pause(now, longestPause, longestLag)
		}
		return nil
	}
	first, err := c.Next(ctx, r.Policy.Schedule, r.Policy.TimeZone, cmp.Or(r.Covered, r.Policy.CopySince))
	if first.IsZero() || first.After(r.Latest) {
		first = r.Latest
	}
	following, unread := c.Next(ctx, r.Policy.Schedule, r.Policy.TimeZone, first)
	tolerate.Log(ctx, "compute the next run of a policy", unread) // it fails like the first
	period := cmp.Or(following, first.Add(longestLag)).Sub(first)
	r.Due, r.At = later(first, r.Policy.CopySince), now
	r.Overdue = r.Due.Add(min(max(period, leastGrace), longestLag))
	r.pause(now, longestPause, period)
	return err
}

// copyStatus describes the copy of a guest, given its next upload.
func copyStatus(r Run, runs Runs, now time.Time) *api.BackupCopyStatus {
	s := &api.BackupCopyStatus{
		Remote: r.Policy.CopyTo, State: api.CopyOK, Latest: r.Covered, Waiting: r.Due, LastVerified: runs.VerifyCopy.Succeeded,
	}
	s.Behind, s.Problem = !r.Due.IsZero() && now.After(r.Overdue), cmp.Or(r.Error, runs.CopyDamage.Open(), runs.VerifyCopy.Error)
	s.Problem = cmp.Or(s.Problem, runs.TestCopy.Error)
	switch {
	case s.Behind:
		s.State = api.CopyBehind
		s.Problem = cmp.Or(s.Problem, fmt.Sprintf("a backup has been waiting for its upload since %s UTC; check 'virtlvm "+
			"command list' on the guest's host", r.Due.Format(time.DateTime)))
	case s.Problem != "":
		s.State = api.CopyFailed
	case !r.Due.IsZero():
		s.State = api.CopyDue
	case r.Succeeded.IsZero():
		s.State = api.CopyPending
	}
	return s
}
