package backupdir

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"
)

// sweeper visits the backups of a directory, the latest first.
type sweeper struct {
	Repo
	selection selection
	now       time.Time
	needed    map[string][]string // the targets whose images later backups depend on, by ID
	overtaken bool                // a later backup is complete
	blind     bool                // a later backup has lost its manifest, and may depend on any retired one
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
	w := sweeper{Repo: r, selection: s, now: now, needed: map[string][]string{}, blind: len(s.all) == 0}
	for _, id := range slices.Backward(slices.Sorted(maps.Keys(files))) {
		if stop, err := w.visit(ctx, id, files[id]); stop || err != nil {
			return cmp.Or(err, ctx.Err())
		}
	}
	return nil
}

// visit asks to stop at a backup that may depend on any earlier one.
func (w *sweeper) visit(ctx context.Context, id string, names []string) (stop bool, _ error) {
	m, err := w.loadAny(ctx, id)
	if err != nil {
		return w.visitUnreadable(ctx, id, names, err)
	}
	_, isSelected := w.selection.damage[id]
	isNeeded := len(w.needed[id]) > 0 || w.selection.stays[id] != ""
	isUndecided := (m.retired && w.blind) || (!m.retired && !isSelected)
	if !isNeeded && !isUndecided {
		return false, w.discard(ctx, m)
	}

	w.overtaken = true
	if m.retired && !w.blind {
		if m, err = w.dropDisks(ctx, m); err != nil {
			return true, err
		}
	}
	for _, d := range m.Disks {
		w.needed[d.Parent] = append(w.needed[d.Parent], d.Target)
	}
	return false, w.removeObsolete(ctx, m, names)
}

func (w *sweeper) visitUnreadable(ctx context.Context, id string, names []string, why error) (stop bool, _ error) {
	stays := w.selection.stays[id] != ""
	isNewlyUnreadable := stays && w.selection.damage[id] == nil && !notFound(why)
	if len(w.needed[id]) > 0 || isNewlyUnreadable || isUnknown(ctx, why) {
		return true, nil
	}
	if notFound(why) {
		if !stays && (w.overtaken || w.idle(ctx, names, w.now)) {
			return false, w.Abort(ctx, id)
		}
		return false, nil
	}

	// No command can name a retired backup to delete it.
	isDamagedRemnant := !slices.Contains(names, ManifestName(id)) && !errors.Is(why, errNewer)
	if isDamagedRemnant && !w.blind {
		return false, w.discard(ctx, Manifest{ID: id, retired: true})
	}
	w.blind = true
	return false, nil
}

// dropDisks removes the images of a retired backup that are no backing images, and returns it without them.
func (w *sweeper) dropDisks(ctx context.Context, m Manifest) (Manifest, error) {
	all := m.Disks
	m.Disks = nil
	for _, d := range all {
		if slices.Contains(w.needed[m.ID], d.Target) {
			m.Disks = append(m.Disks, d)
			continue
		}
		if err := w.FS.SyncDirectory(ctx, w.Path); err != nil { // as in discard
			return m, err
		}
		if err := w.remove(ctx, ImageName(m.ID, d.Target)); err != nil {
			return m, err
		}
	}
	return m, nil
}

func (r Repo) discard(ctx context.Context, m Manifest) error {
	if err := r.unlist(ctx, m.ID); err != nil {
		return err
	}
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
