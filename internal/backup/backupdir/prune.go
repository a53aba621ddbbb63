package backupdir

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
)

// abandonedAfter is the idle time after which the latest uncommitted backup no longer counts as in progress.
const abandonedAfter = 24 * time.Hour

// Prune removes old and abandoned backups. Every backup that has a manifest remains restorable at each step. Every
// rule keeps the latest one, so a backup in progress never loses its parent.
func (r Repo) Prune(ctx context.Context, policy Retention, reader Reader, now time.Time) (result api.BackupPruneResult, err error) {
	unlock, err := r.lock(ctx, true)
	if err != nil {
		return result, err
	}
	defer unlock()
	s, err := r.verifiedSelection(ctx, policy)
	if err != nil {
		return result, err
	}
	before := r.usage(ctx)
	for _, p := range policy.Released {
		err = errors.Join(err, r.Unpin(ctx, p))
	}
	for _, b := range slices.Backward(s.all) {
		if err == nil && s.damage[b.ID] != nil && slices.Contains(policy.Delete, b.ID) && !s.needs(b.ID) { // the sweep may stop at damage
			err = r.discard(ctx, b.Manifest)
		}
	}
	if err == nil {
		err = r.sweep(ctx, s, now)
	}
	if err == nil && len(s.merges()) > 0 { // the sweep frees space for the merges
		err = errors.Join(r.mergeAll(ctx, reader, s.merges()), r.sweep(ctx, s, now))
	}
	left, listErr := r.IDs(ctx)
	result, unusable := s.result(left)
	if policy.Delete != nil {
		if unusable = nil; slices.Contains(left, policy.Delete[0]) {
			unusable = refuse("backup %s remains, because a later manifest is unreadable; delete that backup first", policy.Delete[0])
		}
	}
	result.Freed = max(0, before-r.usage(ctx))
	return result, cmp.Or(ctx.Err(), err, listErr, unusable)
}

// verifiedSelection selects until it has verified all that the selection relies on, because damaged backups do not count.
func (r Repo) verifiedSelection(ctx context.Context, policy Retention) (selection, error) {
	for checker := r.Checker(Headers); ; {
		s, err := checker.selectBackups(ctx, policy)
		if err != nil {
			return s, err
		}
		verified := len(checker.thorough)
		for _, name := range s.toVerify(ctx) {
			checker.thorough[name] = true
		}
		if len(checker.thorough) == verified {
			return s, nil
		}
	}
}

// needs reports whether an image of a backup will be merged.
func (s selection) needs(id string) bool {
	return slices.ContainsFunc(s.merges(), func(l Link) bool { return l.Parent == id })
}

// result counts the backups. unusable is set if the latest one is.
func (s selection) result(left []string) (result api.BackupPruneResult, unusable error) {
	damaged := 0
	result.Notes = s.notes
	for i, b := range s.all {
		if !slices.Contains(left, b.ID) {
			result.Removed++
		} else if result.Kept++; s.damage[b.ID] != nil {
			if damaged++; i == len(s.all)-1 {
				unusable = fmt.Errorf("the latest backup is unusable: %w; run 'virtlvm backup create --full'", s.damage[b.ID])
			}
		}
	}
	if damaged > 0 {
		result.Notes = append(result.Notes, fmt.Sprintf("damaged backups that were kept and not counted: %d (see 'virtlvm backup verify')", damaged))
	}
	if needed := result.Kept - len(s.wanted) - damaged; needed > 0 {
		result.Notes = append(result.Notes, fmt.Sprintf("older backups that are still needed: %d (see --plan)", needed))
	}
	return result, unusable
}

func (r Repo) mergeAll(ctx context.Context, reader Reader, increments []Link) error {
	for _, l := range increments {
		if err := r.merge(ctx, reader, l.ID, l.Target); err != nil {
			return fmt.Errorf("cannot merge earlier backups into %s, so their files were kept: %w; correct that, or start a new chain with 'virtlvm backup create --full'", l.ID, err)
		}
	}
	return nil
}

// sweep removes what the backups that stay do not need. It removes increments before their parents.
func (r Repo) sweep(ctx context.Context, s selection, now time.Time) error {
	names, err := r.files(ctx)
	if err != nil {
		return err
	}
	files := map[string][]string{}
	for _, name := range names {
		files[idOf(name)] = append(files[idOf(name)], name)
	}
	needed, overtaken := map[string]bool{}, false
	for _, id := range slices.Backward(slices.Sorted(maps.Keys(files))) {
		m, unreadable := r.loadAny(ctx, id)
		damage, selected := s.damage[id]
		switch kept := needed[id] || s.stays[id] != "" || unreadable == nil && !selected && !m.retired; {
		case notFound(unreadable) && !kept:
			if overtaken || r.idle(ctx, files[id], now) {
				err = r.Abort(ctx, id)
			}
		case unreadable != nil && (needed[id] || damage == nil && !notFound(unreadable) && kept): // it may depend on any earlier backup
			return ctx.Err()
		case unreadable != nil:
		case kept:
			overtaken, err = true, r.removeObsolete(ctx, m, files[id])
			for _, d := range m.Disks {
				needed[d.Parent] = true
			}
		default:
			err = r.discard(ctx, m)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (r Repo) discard(ctx context.Context, m Manifest) error {
	// The first flush covers the rename of a merge that was interrupted.
	if err := r.FS.SyncDirectory(ctx, r.Path); err != nil {
		return err
	}
	if err := r.remove(ctx, m.fileName()); err != nil {
		return err
	}
	if err := r.FS.SyncDirectory(ctx, r.Path); err != nil {
		return err
	}
	return r.Abort(ctx, m.ID)
}

// removeObsolete removes the temporary files of a backup, and the sums of its earlier images.
func (r Repo) removeObsolete(ctx context.Context, m Manifest, names []string) (err error) {
	for _, name := range names {
		current := slices.ContainsFunc(m.Disks, func(d Disk) bool { return name == sumsName(m.ID, d.Target, d.Checksum) })
		if strings.HasSuffix(name, tempSuffix) || strings.HasSuffix(name, sumsSuffix) && !current {
			err = errors.Join(err, r.remove(ctx, name))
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
	names, err := r.files(ctx)
	if err != nil {
		api.Warn(ctx, api.WarnOther, "", "the freed space is unknown: %v", err)
	}
	for _, name := range names {
		if f, err := r.stat(ctx, name); err == nil {
			total += f.Size
		}
	}
	return total
}
