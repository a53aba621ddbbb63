package backupdir

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/retention"
)

// Rules are the retention rules of a policy or of one prune. See Retention for the fields.
type Rules struct {
	api.Retention
	TimeZone string    `json:"time_zone"`
	Policy   string    `json:"policy,omitempty"`
	Since    time.Time `json:"since,omitzero"`

	Jumps []retention.Jump `json:"jumps,omitempty"`
}

// Covers reports whether the rules count a backup, and may remove it.
func (r Rules) Covers(m Manifest) bool {
	return r.Policy == "" || m.Policy == r.Policy && !m.Due.Before(r.Since)
}

// Retained is the outcome of Rules, by ID.
type Retained struct {
	// Reasons tells why an intact backup stays.
	Reasons map[string]string
	// Recent marks the backups in the period that the rules span. A damaged one among them stays, but does not count.
	Recent map[string]bool
}

// Retain applies rules to the intact backups that they cover.
func (c Catalog) Retain(r Rules) (Retained, error) {
	zone, err := time.LoadLocation(cmp.Or(r.TimeZone, "Local"))
	if err != nil || r.Retention == (api.Retention{}) {
		return Retained{}, refuse("cannot select backups: no rule is specified, or the time zone %q is unknown", r.TimeZone)
	}
	counted := c.Where(func(e Entry) bool { return e.Problem == nil && r.Covers(e.Manifest) })
	var times []time.Time
	for _, e := range counted {
		times = append(times, e.Created.In(zone))
	}
	reasons, satisfied := retention.ApplyAcross(r.Retention, times, r.Jumps)
	result := Retained{Reasons: map[string]string{}, Recent: map[string]bool{}}
	for i, e := range counted {
		result.Reasons[e.ID] = strings.Join(reasons[i], ", ")
	}
	recent := !satisfied
	for _, e := range c {
		result.Recent[e.ID] = recent
		recent = recent || result.Reasons[e.ID] != ""
	}
	return result, nil
}

// LastCopies returns the latest backups of each disk, down to the first intact one. disks is that of Retention.
func (c Catalog) LastCopies(disks []string) (all Catalog) {
	covered := map[string]bool{}
	for _, e := range slices.Backward(c) {
		needed := false
		for _, d := range e.Disks {
			for _, name := range []string{d.Target, d.Source} {
				present := slices.Contains(disks, name) || disks == nil && name == d.Target
				if present && !covered[name] {
					needed = true
					covered[name] = e.Problem == nil
				}
			}
		}
		if needed {
			all = append(all, e)
		}
	}
	slices.Reverse(all)
	return all
}
