package policy

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
)

// Finding describes the changes that a comparison has found missing from a chain.
type Finding struct {
	Backup string   `json:"backup"` // ID of the backup that has stored them
	Disks  []string `json:"disks"`  // targets
	Bytes  int64    `json:"bytes"`
}

// Describe explains a finding in a backup directory.
func (f Finding) Describe(dir string) string {
	return fmt.Sprintf("%s of %s had changed without a mark in the dirty bitmap; backup %s in %s is complete, but earlier ones may be wrong",
		api.FormatSize(f.Bytes), strings.Join(f.Disks, ", "), f.Backup, dir)
}

func (g Guest) missedIn(p api.BackupPolicy) string {
	if f, found := g.Missed[p.Dir]; found {
		return f.Describe(p.Dir)
	}
	if last := g.Runs[p.Name].Backup.Succeeded; !last.IsZero() && last.Before(g.Suspect) && len(g.Missed) > 0 {
		return "its chain may lack the changes that a comparison in another directory has found; its next backup stores them"
	}
	return ""
}

// Comparison is the result of a backup that has read all disks. Without Bytes, it ends an earlier finding.
type Comparison struct {
	Finding
	Guest, UUID, Host, Dir string
	Created                time.Time // of the backup
	// Consequent means that it followed a finding in another directory, whose policies need not run again for it.
	Consequent bool
}

// SetComparison records a comparison, unless a later one has a finding. It reports whether that is news.
func (d Document) SetComparison(c Comparison) (changed bool) {
	g := d.Tracked(c.UUID, c.Guest)
	earlier, found := g.Missed[c.Dir]
	switch {
	case earlier.Backup >= c.Backup, c.Bytes == 0 && !found:
		return false
	case c.Bytes == 0:
		delete(g.Missed, c.Dir)
	case g.Missed == nil:
		g.Missed = map[string]Finding{c.Dir: c.Finding}
	default:
		g.Missed[c.Dir] = c.Finding
	}
	if c.Bytes > 0 {
		g.Suspect = c.Created
		d.requestRepairs(g, c)
	}
	g.Host = cmp.Or(g.Host, c.Host)
	d.Put(c.UUID, g)
	return true
}

// requestRepairs runs the guest's other policies, which then compare.
func (d Document) requestRepairs(g Guest, c Comparison) {
	for name, runs := range g.Runs {
		p := d.Policies[name]
		hasOtherChain := p.Dir != c.Dir && !runs.Backup.Succeeded.IsZero()
		if hasOtherChain && p.Schedule != api.Never && !c.Consequent {
			g.Request(name, c.Created)
		}
	}
}

// comparisonDue reports whether a time of the policy's verification has passed since the disks were last read completely.
func (r Runs) comparisonDue(ctx context.Context, c Calendar, p api.BackupPolicy, now time.Time) (bool, error) {
	if r.Backup.Succeeded.IsZero() {
		return false, nil
	}
	next, err := c.Next(ctx, p.Verify, p.TimeZone, cmp.Or(r.Compared, p.Since))
	if err != nil || next.IsZero() {
		return false, err
	}
	wrongClock := r.Compared.Sub(now) > clockTolerance
	return wrongClock || !now.Before(next), nil
}

// comparisons is a section like additions, for the fields that release 0.3.0 would drop.
type comparisons struct {
	Version  int                           `json:"version"`
	Compared map[string]time.Time          `json:"compared"` // by "UUID POLICY"
	Missed   map[string]map[string]Finding `json:"missed"`   // by UUID and directory
}

var comparisonsSection = record.Section[comparisons]{
	Document: model.SectionBackupComparisons, What: "backup policies", KeepsUnknown: true,
	New:   func(record.Record) *comparisons { return comparisonsOf(Document{}) },
	Empty: func(c *comparisons) bool { return len(c.Compared)+len(c.Missed) == 0 },
}

func comparisonsOf(d Document) *comparisons {
	c := &comparisons{Version: 1, Compared: map[string]time.Time{}, Missed: map[string]map[string]Finding{}}
	for uuid, g := range d.Guests {
		if len(g.Missed) > 0 {
			c.Missed[uuid] = g.Missed
		}
		for name, runs := range g.Runs {
			if !runs.Compared.IsZero() {
				c.Compared[uuid+" "+name] = runs.Compared
			}
		}
	}
	return c
}

func (c comparisons) addTo(d Document) {
	for uuid, g := range d.Guests {
		for name, runs := range g.Runs {
			runs.Compared = c.Compared[uuid+" "+name]
			g.Runs[name] = runs
		}
		g.Missed = c.Missed[uuid]
		d.Guests[uuid] = g
	}
}
