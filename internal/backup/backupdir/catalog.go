package backupdir

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"virtlvm/internal/api"
)

// clockSkew is how far the clocks of two hosts can differ without one counting as wrong.
const clockSkew = time.Minute

// Entry is a backup in a directory or a remote. If its manifest is unreadable, that has only the ID.
type Entry struct {
	Manifest
	Dir string // that has its files
	// Writer identifies the cluster that has uploaded it, if that is known.
	Writer string
	// Problem is why it cannot be restored, as far as manifests, sizes and earlier verifications show.
	Problem error
	// Suspect means that the Problem is only a mark in a remote, which a restore can disprove.
	Suspect bool
	// RetiredSize is that of the images directly below it whose backups a prune has retired, in bytes.
	RetiredSize int64
}

// Unknown reports whether the Problem says nothing about the backup, as in an outage.
func (e Entry) Unknown() bool { return api.KindOf(e.Problem) == api.KindUnknown }

// Readable reports whether the manifest was read.
func (e Entry) Readable() bool { return e.Version > 0 }

// Time returns that of the data. An ID only orders the backups: after a clock that was ahead, its time is wrong.
func (e Entry) Time() time.Time {
	if e.Readable() {
		return e.Created
	}
	return TimeOf(e.ID)
}

// View describes the backup for the API. guest is used if the manifest is unreadable.
func (e Entry) View(guest string) api.Backup {
	b := api.Backup{ID: e.ID, Guest: guest}
	if e.Readable() {
		b = e.Manifest.View(e.Dir)
		b.RetiredSize = e.RetiredSize
	}
	if e.Problem != nil {
		b.Problem = e.Problem.Error()
	}
	return b
}

// Catalog lists backups of one guest in the order of their creation. It decides for directories and remotes alike what is
// retained and what is restored. A remote can have several copies of a backup.
type Catalog []Entry

// Catalog checks some backups of the directory. It fails only if the storage does not respond.
func (r Repo) Catalog(ctx context.Context, ids []string) (all Catalog, _ error) {
	checker := r.Checker(Headers)
	for _, id := range ids {
		b, err := checker.Open(ctx, id)
		b.ID = id
		e := Entry{Manifest: b.Manifest, Dir: r.Path, Problem: err, RetiredSize: b.retiredSize()}
		if e.Unknown() {
			return nil, err
		}
		all = append(all, e)
	}
	return all, ctx.Err()
}

func (b Backup) retiredSize() (total int64) {
	for _, c := range b.Chains {
		for i := 1; i < len(c.Images) && c.Images[i].retired; i++ {
			total += c.Images[i].Size
		}
	}
	return total
}

// Where returns the backups that pass a test.
func (c Catalog) Where(test func(Entry) bool) (all Catalog) {
	for _, e := range c {
		if test(e) {
			all = append(all, e)
		}
	}
	return all
}

// Has reports whether a backup is listed.
func (c Catalog) Has(id string) bool {
	return slices.ContainsFunc(c, func(e Entry) bool { return e.ID == id })
}

// Name returns that of the guest in the latest readable manifest, or "".
func (c Catalog) Name() string {
	for _, e := range slices.Backward(c) {
		if e.Readable() {
			return e.Guest
		}
	}
	return ""
}

// Find returns the best copy of a backup, or of the latest one if id is empty.
func (c Catalog) Find(id string) (best Entry, found bool) {
	for _, e := range slices.Backward(c) {
		id = cmp.Or(id, e.ID)
		if e.ID == id && (!found || e.betterThan(best)) {
			best = e
			found = true
		}
	}
	return best, found
}

func (e Entry) betterThan(other Entry) bool {
	return other.Problem != nil && (e.Problem == nil || e.Suspect && !other.Suspect)
}

// Until returns the backups up to a time, which may be that of an ID, or all for the zero time. What follows a later backup is
// later too, whatever its clock said, unless the date of that one is still in the future. A backup that is dated before its
// predecessor may have been made at any time up to its successor, so it counts only with that.
func (c Catalog) Until(limit, now time.Time) (all Catalog) {
	if limit.IsZero() {
		return c
	}
	for i, e := range slices.Backward(c) {
		if TimeOf(e.ID).Equal(limit) {
			return c[:i+1]
		}
	}
	var reached time.Time // the latest time so far
	certain := 0
	for _, e := range c {
		later := e.Time().Truncate(time.Second).After(limit)
		if later && e.Time().After(now) {
			continue
		}
		if later {
			break
		}
		all = append(all, e)
		if reached.Sub(e.Time()) <= clockSkew || !limit.Before(now) {
			reached = e.Time()
			certain = len(all)
		}
	}
	return all[:certain]
}

// Usable returns the latest backup that has no problem and passes a last check, or else the latest such suspect. It does not
// fall back past one whose state is unknown. passed tells why the result is not the latest backup, or why there is none.
func (c Catalog) Usable(check func(Entry) error) (_ Entry, found bool, passed error) {
	for _, suspects := range []bool{false, true} {
		for _, e := range slices.Backward(c) {
			if e.Problem == nil || suspects && e.Suspect {
				e.Problem = check(e)
			}
			switch {
			case e.Problem == nil && e.ID == c[len(c)-1].ID:
				return e, true, nil
			case e.Problem == nil:
				return e, true, passed
			case e.Unknown():
				return Entry{}, false, e.Problem
			case passed == nil:
				passed = fmt.Errorf("backup %s is unusable: %w", e.ID, e.Problem)
			}
		}
	}
	return Entry{}, false, passed
}

// Loader returns the manifest of a backup.
type Loader func(id string) (Manifest, error)

// Walk visits the images that a disk of a backup needs, newest first. It fails if their chain is broken.
func Walk(m Manifest, d Disk, load Loader, visit func(Manifest, Disk)) error {
	for range MaxDepth {
		visit(m, d)
		if d.Parent == "" {
			return nil
		}
		parent, err := load(d.Parent)
		below, found := parent.Disk(d.Target)
		if !found || below.Encrypted() != d.Encrypted() {
			return cmp.Or(err, refuse("backup %s has no matching base for %s", d.Parent, ImageName(m.ID, d.Target)))
		}
		m, d = parent, below
	}
	return refuse("the chain of disk %s has more than %d images", d.Target, MaxDepth)
}
