package backupdir

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
)

// abandonedAfter is the idle time after which the latest uncommitted backup no longer counts as in progress.
const abandonedAfter = 24 * time.Hour

// Retention selects the backups that Prune keeps.
type Retention struct {
	Keep    int  `json:"keep"` // number of intact backups
	NoMerge bool `json:"no_merge,omitempty"`
	// UUID, if set, spares the backups of other guests, which an earlier release may have put in the same directory.
	UUID string `json:"uuid,omitempty"`
}

// Prune removes old and abandoned backups. Every backup that has a manifest remains restorable at each step. The
// latest one is always kept, so a backup in progress never loses its parent.
func (r Repo) Prune(ctx context.Context, policy Retention, reader Reader, now time.Time) (result api.BackupPruneResult, err error) {
	unlock, err := r.lock(ctx, true)
	if err != nil {
		return result, err
	}
	defer unlock()
	ids, err := r.IDs(ctx)
	if err != nil {
		return result, err
	}
	others := map[string]bool{}
	for _, id := range ids {
		m, err := r.Load(ctx, id)
		others[id] = err == nil && policy.UUID != "" && m.UUID != policy.UUID
	}
	other := func(id string) bool { return others[id] }
	ids = slices.DeleteFunc(ids, other)
	before := r.usage(ctx)
	oldest, damaged, unusable := r.retain(ctx, ids, policy.Keep)
	err = r.sweep(ctx, oldest, other, now) // first, to free space for the merge
	if err == nil && oldest != "" && !policy.NoMerge {
		err = cmp.Or(r.detach(ctx, reader, oldest), r.sweep(ctx, oldest, other, now))
	}
	left, listErr := r.IDs(ctx)
	left = slices.DeleteFunc(left, other)
	result = api.BackupPruneResult{Removed: len(ids) - len(left), Kept: len(left), Freed: max(0, before-r.usage(ctx))}
	if damaged > 0 {
		result.Notes = append(result.Notes, fmt.Sprintf("damaged backups that were kept and not counted: %d (see 'virtlvm backup verify')", damaged))
	}
	if older := slices.Index(left, oldest); older > 0 {
		result.Notes = append(result.Notes, fmt.Sprintf("older backups that are still needed or have an unreadable manifest: %d", older))
	}
	return result, cmp.Or(ctx.Err(), err, listErr, unusable)
}

// retain returns the oldest backup to keep, or "" for all, and the number of later ones that are damaged. unusable is
// set if the latest one is.
func (r Repo) retain(ctx context.Context, ids []string, keep int) (oldest string, damaged int, unusable error) {
	if len(ids) <= keep {
		return "", 0, nil
	}
	checker := r.Checker(Contents)
	for i, id := range slices.Backward(ids) {
		if _, err := checker.Open(ctx, id); err != nil {
			if damaged++; i == len(ids)-1 {
				unusable = fmt.Errorf("the latest backup is unusable: %w; run 'virtlvm backup create --full'", err)
			}
		} else if keep--; keep == 0 {
			return id, damaged, unusable
		}
	}
	return "", damaged, unusable
}

// detach makes a verified backup independent of earlier ones.
func (r Repo) detach(ctx context.Context, reader Reader, id string) error {
	b, err := r.Checker(Headers).Open(ctx, id)
	for i, d := range b.Disks {
		if err == nil && d.Parent != "" {
			err = r.merge(ctx, reader, b, i)
		}
	}
	if err != nil {
		return fmt.Errorf("cannot merge earlier backups into %s, so they were kept: %w; correct that, or start a new chain with 'virtlvm backup create --full'", id, err)
	}
	return nil
}

// sweep removes what the backups from oldest onwards do not need. It removes increments before their parents.
func (r Repo) sweep(ctx context.Context, oldest string, spared func(id string) bool, now time.Time) error {
	names, err := r.files(ctx)
	if err != nil {
		return err
	}
	var ids []string
	for _, name := range names {
		ids = append(ids, idOf(name))
	}
	needed, overtaken := map[string]bool{}, false
	for _, id := range slices.Backward(slices.DeleteFunc(slices.Compact(ids), spared)) {
		files := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !strings.HasPrefix(name, id) })
		m, unreadable := r.Load(ctx, id)
		switch kept := needed[id] || id >= oldest; {
		case notFound(unreadable) && !needed[id]:
			if overtaken || r.idle(ctx, files, now) {
				err = r.Abort(ctx, id)
			}
		case unreadable != nil && kept: // it may depend on any earlier backup
			return ctx.Err()
		case kept:
			overtaken, err = true, r.removeTemporary(ctx, files)
			for _, d := range m.Disks {
				needed[d.Parent] = true
			}
		case unreadable == nil:
			err = r.discard(ctx, id)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (r Repo) discard(ctx context.Context, id string) error {
	// The first flush covers the rename of a merge that was interrupted.
	if err := r.FS.SyncDirectory(ctx, r.Path); err != nil {
		return err
	}
	if err := cmp.Or(r.remove(ctx, id+manifestSuffix), r.FS.SyncDirectory(ctx, r.Path)); err != nil {
		return err
	}
	return r.Abort(ctx, id)
}

func (r Repo) removeTemporary(ctx context.Context, names []string) (err error) {
	for _, name := range names {
		if strings.HasSuffix(name, tempSuffix) {
			err = cmp.Or(err, r.remove(ctx, name))
		}
	}
	return err
}

func (r Repo) idle(ctx context.Context, names []string, now time.Time) bool {
	return !slices.ContainsFunc(names, func(name string) bool {
		f, err := r.stat(ctx, name)
		return err != nil || now.Sub(time.Unix(0, f.Modified)) < abandonedAfter
	})
}

// usage returns the total size of the files that can be read.
func (r Repo) usage(ctx context.Context) (total int64) {
	names, _ := r.files(ctx)
	for _, name := range names {
		f, _ := r.stat(ctx, name)
		total += f.Size
	}
	return total
}
