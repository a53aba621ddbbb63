package site

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/backup/offsite"
	"virtlvm/internal/backup/rclone"
	"virtlvm/internal/command/deps"
	"virtlvm/internal/engine/env"
)

// source is a backup directory or a remote.
type source struct {
	dir    string
	remote api.FromRemote
}

// saved is the backup from which a guest would be restored.
type saved struct {
	backupdir.Manifest
	name       string // that it gets
	definition []byte
	// file is the path of its manifest in a backup directory.
	file string
	// problem is set if the guest has no usable backup. Only name and UUID are then valid.
	problem string
}

// readSource returns the latest usable backup of each guest, up to a time.
func (k restorer) readSource(ctx context.Context, from string, asOf time.Time) (source, []saved, error) {
	inTime := func(id string) bool { return asOf.IsZero() || !backupdir.TimeOf(id).After(asOf) }
	isRemote := rclone.IsRemote(from)
	if !isRemote && filepath.IsAbs(from) {
		root, _ := k.Files.Resolve(ctx, filepath.Join(from, offsite.Root)) // readDirectory reports the error
		isRemote, _ = k.Files.IsDirectory(ctx, root)
	}
	if !isRemote {
		all, err := k.readDirectory(ctx, from, inTime)
		return source{dir: from}, all, err
	}
	remote, err := k.Remotes().Open(ctx, from)
	if err != nil {
		return source{}, nil, err
	}
	all, err := readRemote(ctx, remote, inTime)
	return source{remote: api.FromRemote{Remote: remote.Path}}, all, err
}

// latestUsable tries the backups of a guest, the latest first. It stops at an error that is not about the backup.
func latestUsable(ctx context.Context, g saved, ids []string, read func(i int) (saved, error)) (saved, error) {
	var skipped []string
	for i, id := range slices.Backward(ids) {
		found, err := read(i)
		if err == nil && len(skipped) > 0 {
			api.Warn(ctx, api.WarnProtection, "", "guest %s gets the older backup %s, because %s", found.name, id, skipped[0])
		}
		if err == nil || api.KindOf(err) == api.KindUnknown || ctx.Err() != nil {
			return found, cmp.Or(ctx.Err(), err)
		}
		skipped = append(skipped, fmt.Sprintf("backup %s is unusable: %v", id, err))
	}
	g.problem = cmp.Or(skipped...)
	return g, nil
}

// collect reads guests in parallel, and drops those without a backup.
func collect[T any](guests []T, read func(T) (saved, error)) (all []saved, failed error) {
	type answer struct {
		saved
		err error
	}
	for _, a := range env.Map(guests, func(g T) (a answer) { a.saved, a.err = read(g); return a }) {
		if failed = cmp.Or(failed, a.err); a.ID != "" || a.problem != "" {
			all = append(all, a.saved)
		}
	}
	return all, failed
}

func (k restorer) readDirectory(ctx context.Context, dir string, inTime func(id string) bool) ([]saved, error) {
	found, err := k.BackupRoots().BackupDirs(ctx, dir, "")
	if err != nil {
		return nil, err
	}
	return collect(found.All(), func(r backupdir.Owned) (saved, error) {
		ids, err := r.IDs(ctx)
		if err != nil {
			return saved{}, deps.Refusal(err)
		}
		g := saved{name: cmp.Or(r.Guest, filepath.Base(r.Path)), Manifest: backupdir.Manifest{UUID: r.UUID}}
		if r.UUID != "" && !r.Original {
			api.Warn(ctx, api.WarnOther, "", "%s is left out, because it is a copy or was renamed; see 'virtlvm backup restore'", r.Path)
			return g, nil
		}
		ids, checker := slices.DeleteFunc(ids, func(id string) bool { return !inTime(id) }), r.Checker(backupdir.Headers)
		return latestUsable(ctx, g, ids, func(i int) (found saved, _ error) {
			b, err := checker.Open(ctx, ids[i])
			if err == nil && b.UUID != r.UUID {
				err = errors.New("it belongs to an earlier guest with that name")
			}
			if err != nil {
				return found, err
			}
			found = saved{Manifest: b.Manifest, name: g.name, file: filepath.Join(r.Path, backupdir.ManifestName(b.ID))}
			if test := r.Test(ctx, b.ID); test != nil && test.Result == api.TestFailed {
				api.Warn(ctx, api.WarnOther, "", "backup %s of guest %s did not boot in its test; --as-of selects an earlier one", b.ID, g.name)
			}
			found.definition, _, err = r.Repo.Guest(ctx, b.Manifest)
			return found, err
		})
	})
}

func readRemote(ctx context.Context, remote rclone.Remote, inTime func(id string) bool) ([]saved, error) {
	remote.Versions = true
	guests, err := offsite.Find(ctx, remote, offsite.Selection{})
	if len(guests) == 0 {
		return nil, err
	}
	session, err := remote.Open(ctx)
	if err != nil {
		return nil, err
	}
	defer session.Close()
	return collect(guests, func(g offsite.Guest) (saved, error) {
		entries := slices.DeleteFunc(g.Entries(), func(e offsite.Entry) bool { return !inTime(e.ID) })
		var ids []string
		for _, e := range entries {
			ids = append(ids, e.ID)
		}
		return latestUsable(ctx, saved{name: g.Name, Manifest: backupdir.Manifest{UUID: g.UUID}}, ids, func(i int) (found saved, err error) {
			r := offsite.Reader{Session: session, Chain: entries[i].Chain}
			if found.Manifest, err = r.Manifest(ctx, ids[i]); err == nil {
				found.name = found.Guest
				found.definition, err = r.Attachment(ctx, backupdir.DefinitionName(found.ID), found.Definition)
			}
			switch {
			case err != nil && !errors.Is(err, backupdir.ErrDamaged): // an outage must not select an older backup
				err = api.WrapError(api.KindUnknown, err.Error(), err)
			case err == nil && found.UUID != g.UUID:
				err = errors.New("it belongs to another guest")
			case err == nil && r.Chain.Damaged():
				api.Warn(ctx, api.WarnOther, "", "the chain of backup %s of guest %s has failed a verification; if older versions of "+
					"its files do not help, its restore fails", found.ID, found.name)
			}
			return found, err
		})
	})
}
