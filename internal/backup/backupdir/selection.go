package backupdir

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
)

// Retention selects the backups that Prune keeps.
type Retention struct {
	api.Retention
	Keep    int  `json:"keep,omitempty"` // the same as Last
	NoMerge bool `json:"no_merge,omitempty"`
	// TimeZone is where days begin; by default, that of this host.
	TimeZone string `json:"time_zone,omitempty"`
	// UUID, if set, spares the backups of other guests, which an earlier release may have put in the same directory.
	UUID string `json:"uuid,omitempty"`
	// Released are the pins whose volumes no longer need them.
	Released []Pin `json:"released,omitempty"`
	// Policy, if set, spares all backups but those of its runs from Since on.
	Policy string    `json:"policy,omitempty"`
	Since  time.Time `json:"since,omitzero"`
	// OperatorBackups, if set, lets the prune of a Policy remove the backups of its operators, except for that many of the latest.
	OperatorBackups int `json:"operator_backups,omitempty"`
	// Disks contains the targets and sources of the guest's disks, each of which keeps its last intact backup.
	// If it is nil, they are unknown, and all do.
	Disks []string `json:"disks"`
	// Copies are those of the directory's policies.
	Copies []Copy `json:"copies,omitempty"`
	// Latest, if set, is the ID of the latest backup when the prune was planned. A later one causes no further removal.
	Latest string `json:"latest,omitempty"`
	// Delete replaces all rules with the IDs of the backups to remove.
	Delete []string `json:"delete,omitempty"`
}

// selection is the outcome of a Retention, as far as a Checker knows the backups to be intact.
type selection struct {
	checker Checker
	all     []Backup          // of the guest, oldest first
	damage  map[string]error  // by ID
	wanted  []Backup          // the intact ones that stay for their own sake
	stays   map[string]string // the reasons, by ID
	frozen  map[string]bool   // these stay together with all that they depend on
	notes   []string
}

func (c Checker) selectBackups(ctx context.Context, policy Retention) (s selection, _ error) {
	s = selection{checker: c, damage: map[string]error{}, stays: map[string]string{}, frozen: map[string]bool{}}
	ids, err := c.repo.IDs(ctx)
	pins, pinErr := c.repo.Pins(ctx)
	if err := cmp.Or(err, pinErr); err != nil {
		return s, err
	}
	for _, id := range ids {
		b, err := c.Open(ctx, id)
		switch b.ID = id; {
		case api.KindOf(err) == api.KindUnknown || ctx.Err() != nil:
			return s, cmp.Or(ctx.Err(), err)
		case b.Version > 0 && policy.UUID != "" && b.UUID != policy.UUID:
			s.freeze(ctx, id, "it belongs to another guest")
		default:
			s.all, s.damage[id] = append(s.all, b), err
		}
	}
	if policy.Delete != nil {
		s.spare(ctx, "it was not named", func(b Backup) bool { return !slices.Contains(policy.Delete, b.ID) })
	} else if err := s.applyRules(ctx, policy); err != nil {
		return s, err
	}
	s.freezeDependencies(ctx, policy)
	for _, p := range pins {
		if !slices.Contains(policy.Released, p) {
			s.freeze(ctx, p.ID, "a guest was started from it and is still being restored ("+p.name()+")")
		}
	}
	s.freezeBranches(ctx)
	for _, id := range slices.Backward(policy.Delete) { // the latest has the reason for those that it depends on
		if errors.Is(s.damage[id], errNewer) {
			return s, s.damage[id]
		} else if why := s.stays[id]; why != "" {
			return s, refuse("cannot delete backup %s: %s; damaged increments can be deleted with it by --with-dependents", id, why)
		}
	}
	return s, nil
}

// spare keeps the backups that pass a test, which sees the latest first.
func (s *selection) spare(ctx context.Context, why string, test func(Backup) bool) {
	for _, b := range slices.Backward(s.all) {
		switch {
		case !test(b) || s.stays[b.ID] != "":
		case s.damage[b.ID] != nil:
			s.freeze(ctx, b.ID, why)
		default:
			s.wanted, s.stays[b.ID] = append(s.wanted, b), why
		}
	}
}

func (s selection) catalog() (all Catalog) {
	for _, b := range s.all {
		all = append(all, Entry{Manifest: b.Manifest, Problem: s.damage[b.ID]})
	}
	return all
}

// freezeDependencies keeps what must not be merged.
func (s selection) freezeDependencies(ctx context.Context, policy Retention) {
	for _, b := range s.wanted {
		if policy.NoMerge {
			s.freeze(ctx, b.ID, "")
		}
	}
	for i, b := range s.all {
		if b.Version == 0 && policy.Delete != nil && i > 0 && s.stays[b.ID] != "" {
			s.freeze(ctx, s.all[i-1].ID, fmt.Sprintf("backup %s, whose manifest is unreadable, may depend on it", b.ID))
		}
	}
}

func (s *selection) applyRules(ctx context.Context, policy Retention) error {
	rules := Rules{Retention: policy.Retention, TimeZone: policy.TimeZone, Policy: policy.Policy, Since: policy.Since}
	rules.Last = cmp.Or(rules.Last, policy.Keep)
	catalog := s.catalog()
	retained, err := catalog.Retain(rules)
	if err != nil {
		return err
	}
	for _, b := range s.all {
		if why := retained.Reasons[b.ID]; why != "" {
			s.wanted = append(s.wanted, b)
			s.stays[b.ID] = why
		}
	}
	var unreadable string
	for _, b := range slices.Backward(s.all) {
		switch recent := retained.Recent[b.ID]; {
		case s.damage[b.ID] != nil && (recent || b.Version == 0):
			if s.freeze(ctx, b.ID, "not counted: "+s.damage[b.ID].Error()); recent && b.Version == 0 {
				unreadable = b.ID
			}
		case unreadable != "":
			s.freeze(ctx, b.ID, fmt.Sprintf("backup %s, whose manifest is unreadable, may depend on it", unreadable))
		}
	}
	surplus := catalog.surplusOfOperators(policy)
	isForeign := func(b Backup) bool { return !rules.Covers(b.Manifest) && !surplus.Has(b.ID) }
	s.spare(ctx, "policy "+policy.Policy+" has not created it", isForeign)
	last := catalog.LastCopies(policy.Disks)
	s.spare(ctx, "it is the last backup of one of the guest's disks", func(b Backup) bool { return last.Has(b.ID) })
	for _, c := range policy.Copies {
		if err := s.holdForCopy(ctx, c); err != nil {
			return err
		}
	}
	return s.spareUnplanned(ctx, rules, policy)
}

// spareUnplanned keeps the backups that have been added since the plan, and those that they would displace.
func (s *selection) spareUnplanned(ctx context.Context, rules Rules, policy Retention) error {
	if policy.Latest == "" {
		return nil
	}
	planned := s.catalog().Where(func(e Entry) bool { return e.ID <= policy.Latest })
	retained, err := planned.Retain(rules)
	if err != nil {
		return err
	}
	last := planned.LastCopies(policy.Disks)
	s.spare(ctx, "the plan did not remove it", func(b Backup) bool {
		return b.ID > policy.Latest || retained.Reasons[b.ID] != "" || last.Has(b.ID)
	})
	return nil
}

// freeze keeps a backup, and those that it depends on, as they are.
func (s selection) freeze(ctx context.Context, id, why string) {
	if id == "" || s.frozen[id] {
		return
	}
	s.frozen[id], s.stays[id] = true, cmp.Or(s.stays[id], why)
	m, err := s.checker.load(ctx, id)
	if err != nil {
		return // applyRules keeps all that an unreadable one may depend on
	}
	for _, d := range m.Disks {
		s.freeze(ctx, d.Parent, "backup "+id+" depends on it")
	}
}

// freezeBranches keeps an image with two increments, which can result from combining copies of a directory.
func (s selection) freezeBranches(ctx context.Context) {
	child := map[string]string{}
	for _, l := range s.merges() {
		base := ImageName(l.Parent, l.Target)
		if child[base] = cmp.Or(child[base], l.ID); child[base] != l.ID {
			s.freeze(ctx, l.Parent, "several backups depend on it")
		}
	}
}

// stretches returns the parts of the chains that become one image each, oldest first.
func (s selection) stretches() (all []stretch) {
	for _, b := range s.wanted {
		for _, c := range b.Chains {
			if n := slices.IndexFunc(c.Images, func(l Link) bool { return l.Parent == "" || s.stays[l.Parent] != "" }); n > 0 {
				all = append(all, c.Images[:n+1])
			}
		}
	}
	slices.SortStableFunc(all, func(a, b stretch) int { return cmp.Compare(a[0].ID, b[0].ID) })
	return all
}

// merges returns the increments to merge with their parents.
func (s selection) merges() (all []Link) {
	for _, images := range s.stretches() {
		all = append(all, images.increments()...)
	}
	return all
}

// toVerify names the files that must be intact before anything is removed: the increments to merge, modified images, and
// the chains that take the place of an independent one.
func (s selection) toVerify(ctx context.Context) (names []string) {
	var links []Link
	merged := map[string]bool{}
	for _, images := range s.stretches() {
		for i, parent := range images[1:] {
			merged[parent.name()] = true
			awaitsRewrite := parent.retired && images.compressed() // which verifies what it copies
			if !awaitsRewrite {
				links = append(links, images[i])
			}
		}
	}
	if len(links) == 0 && !slices.ContainsFunc(s.all, func(b Backup) bool { return s.stays[b.ID] == "" }) {
		return nil
	}
	dropped, times := map[string]bool{}, memo[int64]{} // dropped has the targets of the images that are simply removed
	for i, b := range s.all {
		for _, c := range b.Chains {
			if s.stays[b.ID] == "" {
				dropped[c.Target] = dropped[c.Target] || !merged[ImageName(b.ID, c.Target)]
			} else if dropped[c.Target] {
				links = append(links, c.Images...)
			}
		}
		if i+1 == len(s.all) || slices.ContainsFunc(s.all[i+1].Disks, func(d Disk) bool { return d.Parent != b.ID }) { // a chain ends
			links = append(links, s.checker.repo.modified(ctx, b, times)...)
		}
		for name := range b.Attachments() {
			names = append(names, name)
		}
	}
	for _, l := range links {
		names = append(names, l.name())
	}
	return names
}

// PlanPrune returns what Prune would do if it found no further damage.
func (r Repo) PlanPrune(ctx context.Context, policy Retention) (plan []api.PlannedBackup, _ error) {
	s, err := r.Checker(Headers).selectBackups(ctx, policy)
	for _, b := range s.all {
		plan = append(plan, api.PlannedBackup{ID: b.ID, Created: b.Created, Keep: s.stays[b.ID] != "", Reason: s.stays[b.ID], Policy: b.Policy})
	}
	return plan, err
}

// WithDependents returns a backup and the increments that are based on it.
func (r Repo) WithDependents(ctx context.Context, id string) ([]string, error) {
	names, err := r.files(ctx)
	ids := []string{id}
	for _, name := range names {
		if strings.HasSuffix(name, manifestSuffix) || strings.HasSuffix(name, retiredSuffix) {
			m, err := r.loadAny(ctx, idOf(name))
			if api.KindOf(err) == api.KindUnknown { // a damaged one prevents the deletion later
				return nil, err
			}
			if slices.ContainsFunc(m.Disks, func(d Disk) bool { return slices.Contains(ids, d.Parent) }) {
				ids = append(ids, m.ID)
			}
		}
	}
	return ids, err
}
