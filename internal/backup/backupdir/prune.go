package backupdir

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/disk/hostfile"
)

// abandonedAfter is the idle time after which the latest uncommitted backup no longer counts as in progress.
const abandonedAfter = 24 * time.Hour

// Prune removes old and abandoned backups. Every backup that has a manifest remains restorable at each step. Every
// rule keeps the latest one, so a backup in progress never loses its parent.
func (r Repo) Prune(ctx context.Context, policy Retention, reader Reader, now time.Time) (api.BackupPruneResult, error) {
	result, err := r.pruneBackups(ctx, policy, reader, now)
	if err != nil {
		return result, err
	}
	if err := r.sweepCensuses(ctx, now); err != nil {
		result.Notes = append(result.Notes, fmt.Sprintf("old lists of guests were kept: %v", err))
	}
	return result, nil
}

func (r Repo) pruneBackups(ctx context.Context, policy Retention, reader Reader, now time.Time) (result api.BackupPruneResult, err error) {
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
		err = r.mergeAll(ctx, reader, &s, policy)
		err = errors.Join(err, r.sweep(ctx, s, now))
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

func (r Repo) mergeAll(ctx context.Context, reader Reader, s *selection, policy Retention) error {
	for _, images := range s.stretches() {
		isDeleted := slices.ContainsFunc(images, func(l Link) bool { return slices.Contains(policy.Delete, l.ID) })
		note, err := r.mergeStretch(ctx, reader, images, isDeleted)
		if hostfile.IsFull(err) {
			return fmt.Errorf("cannot merge earlier backups into %s, so their files were kept: %w; "+
				"enlarge the share or free some of its space, and repeat the command", images[0].ID, err)
		}
		if err != nil {
			return fmt.Errorf("cannot merge earlier backups into %s, so their files were kept: %w; "+
				"correct that, or start a new chain with 'virtlvm backup create --full'", images[0].ID, err)
		}
		if note != "" {
			s.notes = append(s.notes, note)
		}
	}
	return nil
}

func (r Repo) mergeStretch(ctx context.Context, reader Reader, images stretch, isDeleted bool) (note string, _ error) {
	if images.compressed() {
		return r.shorten(ctx, reader.Progress, images, isDeleted)
	}
	for _, l := range slices.Backward(images.increments()) {
		if err := r.merge(ctx, reader, l.ID, l.Target); err != nil {
			return "", err
		}
	}
	return "", nil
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
