package backupdir

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"strings"
	"time"

	"virtlvm/internal/disk/hostfile"
)

const (
	// censusGrace is the age after which the backups that have begun in the censusPeriod of a file have all ended.
	censusGrace = 30 * 24 * time.Hour
	// sweptName is an empty file with the time of the last sweep.
	sweptName = ".guests.swept"
)

// sweepCensuses removes the old lists of guests that no manifest refers to. That takes the manifests of all guests, so it is done once
// in a censusPeriod, and only if there is an old list. It removes nothing unless it can read them all.
func (r Repo) sweepCensuses(ctx context.Context, now time.Time) error {
	swept, err := r.FS.StatResolved(ctx, r.beside(sweptName))
	if err != nil && !notFound(err) {
		return err
	}
	if err == nil && ageOf(swept, now).Abs() < censusPeriod {
		return nil
	}
	entries, err := r.FS.List(ctx, filepath.Dir(r.Path))
	if err != nil {
		return err
	}
	old, err := r.oldCensuses(ctx, entries, now)
	if err != nil || len(old) == 0 {
		return err
	}
	if isClaimed, err := r.claimSweep(ctx, swept); !isClaimed {
		return err
	}

	used, err := r.usedCensuses(ctx, entries)
	if err != nil {
		return err
	}
	for _, f := range old {
		if !used[filepath.Base(f.Path)] {
			err = errors.Join(err, r.FS.Remove(ctx, f))
		}
	}
	return err
}

func ageOf(f hostfile.File, now time.Time) time.Duration { return now.Sub(time.Unix(0, f.Modified)) }

// oldCensuses returns the lists that can gain no reference, and the temporary files of that age.
func (r Repo) oldCensuses(ctx context.Context, entries []fs.DirEntry, now time.Time) (old []hostfile.File, _ error) {
	for _, e := range entries {
		if !e.Type().IsRegular() || !strings.HasPrefix(e.Name(), censusPrefix) {
			continue
		}
		f, err := r.FS.StatResolved(ctx, r.beside(e.Name()))
		if err != nil && !notFound(err) {
			return nil, err
		}
		if err == nil && ageOf(f, now) > censusGrace {
			old = append(old, f)
		}
	}
	return old, nil
}

// claimSweep replaces the file of the last sweep, if there is one, unless another prune has just done so. That only saves work: two
// sweeps at once do no harm.
func (r Repo) claimSweep(ctx context.Context, last hostfile.File) (isClaimed bool, _ error) {
	if last.Inode != 0 {
		if err := r.FS.Remove(ctx, last); err != nil {
			return false, err
		}
	}
	_, err := r.FS.CreateFile(ctx, hostfile.Target{Path: r.beside(sweptName)}, nil)
	if errors.Is(err, fs.ErrExist) {
		return false, nil
	}
	return err == nil, err
}

// usedCensuses returns the names of the lists that the backups of all guests refer to.
func (r Repo) usedCensuses(ctx context.Context, entries []fs.DirEntry) (map[string]bool, error) {
	used := map[string]bool{}
	for _, e := range entries {
		if !e.IsDir() || e.Name() == "lost+found" {
			continue
		}
		guest := Repo{FS: r.FS, Path: r.beside(e.Name())}
		ids, err := guest.IDs(ctx)
		if err != nil {
			return nil, err
		}
		for _, id := range ids {
			m, err := guest.Load(ctx, id)
			if err != nil && !notFound(err) { // a prune may have removed it
				return nil, err
			}
			used[censusName(m.Cluster.Census.Checksum)] = true
		}
	}
	return used, nil
}
