// Package policy stores the backup policies of a cluster and the results of their runs on the shared storage, and
// determines what is due. The format is described in docs/development/records.md.
package policy

import (
	"cmp"
	"path"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// Version is the format of a Document. A reader refuses a higher one, because writing it back could lose fields.
var Version = model.SectionBackup.Version

// Document is everything that is stored.
type Document struct {
	Version  int                         `json:"version"`
	Policies map[string]api.BackupPolicy `json:"policies"` // by name
	Guests   map[string]Guest            `json:"guests"`   // by UUID
	// Remotes has what the cluster expects at each path; see remotes.
	Remotes map[string]Remote `json:"-"`
	// Deleted has the deleted guests that have backups, by UUID; see deletions.
	Deleted map[string]Deletion `json:"-"`
	// Volume is the record that the document was read from.
	Volume model.Volume `json:"-"`
}

// Guest is a guest that has a policy, excluded disks, a tested backup, an off-site copy or a Finding.
type Guest struct {
	Name string `json:"name"`
	// Host is one that has the guest. While it is unavailable, the guest does not count as deleted.
	Host           string          `json:"host"`
	Excluded       []string        `json:"excluded,omitempty"` // targets of disks
	Runs           map[string]Runs `json:"runs,omitempty"`     // by policy
	Tags           []string        `json:"-"`                  // see copies
	GuestAdditions `json:"-"`
	// Missed has the findings of comparisons, by backup directory; see comparisons.
	Missed map[string]Finding `json:"-"`
	// Offsite is by remote; see offsite.
	Offsite map[string]Offsite `json:"-"`
	// Suspect is the time of the last backup with such a finding. Every chain that ends before it may lack the same writes.
	Suspect time.Time `json:"suspect,omitzero"`
}

// Runs are the results of one policy for one guest.
type Runs struct {
	// Selected is the name under which the policy lists the guest. It outlasts a rename.
	Selected string `json:"selected,omitempty"`
	Backup   Task   `json:"backup"`
	Verify   Task   `json:"verify"`
	Test     Task   `json:"-"` // see additions
	// Flaw is what was wrong with the last backup, or with the prune after it.
	Flaw string `json:"prune_error,omitempty"`
	// FlawCause is CauseDamage or CauseOther. Releases before 0.3.0 drop it.
	FlawCause Cause      `json:"flaw_cause,omitempty"`
	CopyRuns  `json:"-"` // see copies
	// Compared is the time of the last backup that relied on no dirty bitmap; see comparisons.
	Compared time.Time `json:"-"`
	// Requested is set from the request for a backup outside of the schedule until an attempt has ended.
	Requested time.Time `json:"requested,omitzero"`
	Latest    Latest    `json:"latest,omitzero"`
	Loss      Loss      `json:"loss,omitzero"`
}

// Cause classifies a failure.
type Cause string

// Causes of failures.
const (
	CauseDirectory Cause = "directory" // the policy's directory is unusable
	CauseDamage    Cause = "damage"    // a backup is damaged
	CauseOther     Cause = "other"
)

// Task is work that recurs. It is due at the first scheduled time after Covered, so missed runs collapse into one.
type Task struct {
	Covered   time.Time `json:"covered"`
	Succeeded time.Time `json:"succeeded,omitzero"`
	// Failures counts the attempts since then. Failed and Error describe the last one.
	Failures int       `json:"failures,omitempty"`
	Failed   time.Time `json:"failed,omitzero"`
	Error    string    `json:"error,omitempty"`
	Cause    Cause     `json:"cause,omitempty"` // releases before 0.3.0 drop it
}

// CheckPatterns refuses a guest pattern that is empty or malformed.
func CheckPatterns(patterns []string) error {
	for _, pattern := range patterns {
		if _, err := path.Match(pattern, ""); err != nil || pattern == "" {
			return api.Errorf(api.KindBadRequest, "invalid guest pattern %q; specify a name, or a pattern such as 'web*'", pattern)
		}
	}
	return nil
}

// Matches reports whether a guest's name is among some names and shell patterns.
func Matches(patterns []string, name string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		matched, _ := path.Match(pattern, name) //nolint:errcheck // a name need not be a valid pattern
		return matched || pattern == name
	})
}

// selectedBy reports whether a policy applies to a guest.
func (g Guest) selectedBy(p api.BackupPolicy) bool {
	named := Matches(p.Guests, g.Name) || slices.Contains(p.Guests, g.Runs[p.Name].Selected)
	return (named || g.hasTagsOf(p)) && !Matches(p.Except, g.Name) && !strings.HasPrefix(g.Name, api.TestGuestPrefix)
}

func (g Guest) hasTagsOf(p api.BackupPolicy) bool {
	present := 0
	for _, tag := range p.Tags {
		if slices.Contains(g.Tags, tag) {
			present++
		}
	}
	return present > 0 && (!p.AllTags || present == len(p.Tags))
}

// Under returns a guest with its current name and tags, and the policies that now select it. Their runs up to the time since do
// not concern a guest that is new to them.
func (d Document) Under(uuid, name string, tags []string, since time.Time) Guest {
	g := d.Guests[uuid]
	g.Name, g.Tags = name, tags
	var selected map[string]Runs
	for _, p := range d.Policies {
		if !g.selectedBy(p) {
			continue
		}
		r, known := g.Runs[p.Name]
		if !known {
			r.Backup.Covered = later(since, p.Since)
			r.Verify.Covered = r.Backup.Covered
		}
		if slices.Contains(p.Guests, name) {
			r.Selected = name
		}
		if selected == nil {
			selected = map[string]Runs{}
		}
		selected[p.Name] = r
	}
	g.Runs = selected
	return g
}

// Tracked returns a guest with its policies, even if no host has stored it since it was created or a policy was set.
func (d Document) Tracked(uuid, name string) Guest {
	return d.Under(uuid, cmp.Or(d.Guests[uuid].Name, name), d.Guests[uuid].Tags, time.Time{})
}

// Put stores a guest, or forgets one about which there is nothing to remember.
func (d Document) Put(uuid string, g Guest) {
	d.Guests[uuid] = g
	hasHistory := !g.Tested.IsZero() || !g.Suspect.IsZero() || len(g.Offsite) > 0
	if len(g.Runs)+len(g.Excluded)+len(g.Missed) == 0 && !hasHistory && !g.ByDisk {
		delete(d.Guests, uuid)
	}
}

// Set stores a policy. Results from another directory or remote are forgotten.
func (d Document) Set(p api.BackupPolicy) {
	old := d.Policies[p.Name]
	d.Policies[p.Name] = p
	for _, g := range d.Guests {
		r, known := g.Runs[p.Name]
		if old.Dir != p.Dir {
			r = Runs{Selected: r.Selected, Backup: Task{Covered: r.Backup.Covered}, Verify: Task{Covered: r.Verify.Covered}}
		}
		if old.CopyTo != p.CopyTo {
			r.CopyRuns = CopyRuns{Omitted: r.Omitted}
		}
		if old.TestRemote != "" && p.TestRemote == "" { // no run would end its alarm
			r.TestCopy = Task{}
		}
		if old.Retention != p.Retention { // the next prune may free the space that a backup lacked
			r.Backup.Failed = time.Time{}
		}
		if known {
			g.Runs[p.Name] = r
		}
	}
	d.reselect()
}

// Delete removes a policy with its results.
func (d Document) Delete(name string) {
	delete(d.Policies, name)
	d.reselect()
}

func (d Document) reselect() {
	for uuid, g := range d.Guests {
		d.Put(uuid, d.Under(uuid, g.Name, g.Tags, time.Time{}))
	}
}

// Protects reports whether a policy that is not suspended selects a guest with a name and tags.
func (d Document) Protects(uuid, name string, tags []string) bool {
	for policy := range d.Under(uuid, name, tags, time.Time{}).Runs {
		if d.Policies[policy].Schedule != api.Never {
			return true
		}
	}
	return false
}

// Selects reports whether a policy applies to a guest with a name or UUID, or would if that still existed.
func (d Document) Selects(policy, guest string) bool {
	for uuid, g := range d.Guests {
		if uuid == guest || g.Name == guest {
			return g.selectedBy(d.Policies[policy])
		}
	}
	return Guest{Name: guest, Tags: d.Policies[policy].Tags}.selectedBy(d.Policies[policy])
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
