package deps

import (
	"context"
	"io/fs"
	"path/filepath"
	"slices"

	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/command"
)

// backupRoot is an existing backup directory that the caller of Plan may use.
type backupRoot struct {
	path, allowedBy string
	entries         []fs.DirEntry
}

func (d Deps) openBackupRoot(ctx context.Context, dir string) (r backupRoot, err error) {
	if !validPath(dir) {
		return r, BadRequest("invalid backup directory %q: specify an absolute path", dir)
	}
	if r.path, err = d.Files.Resolve(ctx, dir); err == nil {
		r.allowedBy, err = d.authorize(ctx, r.path+"/", dir)
	}
	if err == nil {
		r.entries, err = d.Files.List(ctx, r.path)
	}
	if IsNotFound(err) {
		err = BadRequest("the backup directory %s does not exist on %s; create or mount it", dir, d.Host)
	}
	return r, Refusal(err)
}

// BackupDir returns a guest's part of a backup directory, if the caller of Plan may use it. forQEMU means that the
// guest will open files in it.
func (d Deps) BackupDir(ctx context.Context, dir, guest string, forQEMU bool) (backupdir.Repo, error) {
	root, err := d.openBackupRoot(ctx, dir)
	if err != nil {
		return backupdir.Repo{}, err
	}
	name := backupdir.GuestDir(guest)
	r, deepest := backupdir.Repo{FS: d.Files, Path: filepath.Join(root.path, name)}, root.path
	if slices.ContainsFunc(root.entries, func(e fs.DirEntry) bool { return e.Name() == name }) {
		deepest = r.Path
	}
	if forQEMU && !command.ByRoot(ctx) {
		err = d.Files.Protected(ctx, root.allowedBy, deepest)
	}
	return r, Refusal(err)
}

// BackupDirs returns the existing subdirectory of a guest, or all subdirectories if guest is empty.
func (d Deps) BackupDirs(ctx context.Context, dir, guest string) (all []backupdir.Repo, err error) {
	root, err := d.openBackupRoot(ctx, dir)
	for _, e := range root.entries {
		if e.IsDir() && (guest == "" && e.Name() != "lost+found" || e.Name() == backupdir.GuestDir(guest)) {
			all = append(all, backupdir.Repo{FS: d.Files, Path: filepath.Join(root.path, e.Name())})
		}
	}
	return all, err
}
