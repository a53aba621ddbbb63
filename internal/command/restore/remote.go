package restore

import (
	"context"
	"os"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/backup/offsite"
	"virtlvm/internal/backup/rclone"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/command"
	"virtlvm/internal/command/deps"
)

// openRemote returns the remote of a request that names one in place of a directory.
func openRemote(ctx context.Context, d deps.Deps, dir string, from api.FromRemote) (rclone.Remote, error) {
	if dir != "" {
		return rclone.Remote{}, deps.BadRequest("specify either a backup directory or a remote")
	}
	return d.Remotes().Open(ctx, from.Remote)
}

// selection identifies a guest in a remote. It need not exist, and may be empty.
func selection(ctx context.Context, d deps.Deps, guest string) offsite.Selection {
	if guest == "" {
		return offsite.Selection{}
	}
	g, _ := d.Lookup().Resolve(ctx, guest) // a recovery must not depend on the cluster
	return offsite.Selection{Name: guest, UUID: g.UUID}
}

// outline describes the selected backup of a remote in a new private directory, and returns that with the backup's ID.
func (k restorer) outline(ctx context.Context, a api.BackupRestoreArgs) (origin *offsite.Origin, dir, id string, err error) {
	remote, err := openRemote(ctx, k.Deps, a.Dir, a.FromRemote)
	if err != nil {
		return nil, "", "", err
	}
	remote.Versions = true
	guests, err := offsite.Find(ctx, remote, selection(ctx, k.Deps, a.Guest))
	var found [][]offsite.Entry // by guest
	for _, g := range guests {
		if entries := slices.DeleteFunc(g.Entries(), func(e offsite.Entry) bool { return a.Backup != "" && e.ID != a.Backup }); len(entries) > 0 {
			found = append(found, entries)
		}
	}
	switch {
	case err != nil:
		return nil, "", "", err
	case len(found) == 0 || a.Guest == "":
		return nil, "", "", api.Errorf(api.KindNotFound, "%s has no such backup of guest %s; see 'virtlvm backup list --remote'",
			remote.Path, a.Guest)
	case len(found) > 1:
		return nil, "", "", deps.BadRequest("%s has the backups of several guests that were named %s; specify the UUID of one (%s or %s)",
			remote.Path, a.Guest, guests[0].UUID, guests[1].UUID)
	}
	session, err := remote.Open(ctx)
	if err != nil {
		return nil, "", "", err
	}
	defer session.Close()
	if dir, err = k.Remotes().Outlines(ctx); err == nil {
		dir, err = os.MkdirTemp(dir, "")
	}
	if err != nil {
		return nil, "", "", err
	}
	remote.Bandwidth = a.Bandwidth
	r, id := offsite.Latest(ctx, session, found[0])
	return &offsite.Origin{Remote: remote, Chain: r.Chain.Dir}, dir, id, r.Outline(ctx, dir, id)
}

// planRemote plans a restore from the outline of a remote backup.
func (k restorer) planRemote(ctx context.Context, a api.BackupRestoreArgs) (_ command.Plan, err error) {
	if a.Start {
		return command.Plan{}, deps.BadRequest("a guest cannot run from a remote; omit --start")
	}
	origin, dir, id, err := k.outline(ctx, a)
	defer func() {
		if err != nil && dir != "" {
			_ = os.RemoveAll(dir) // it also expires
		}
	}()
	if err != nil {
		return command.Plan{}, err
	}
	r := backupdir.Repo{FS: k.Files, Path: dir}
	b, err := r.Checker(backupdir.Structure).OpenDisk(ctx, id, a.Disk)
	if err != nil {
		why := strings.ReplaceAll(err.Error(), dir, origin.Chain)
		return command.Plan{}, deps.BadRequest("cannot restore backup %s from %s: %s; select another one from 'virtlvm backup list --remote'",
			id, origin.Remote.Path, why)
	}
	name := b.Guest
	if now, _ := k.Lookup().Identify(ctx, lookup.Query{UUID: b.UUID}); now.Name == a.Guest {
		name = a.Guest
	}
	return k.plan(ctx, a, plan{Dir: dir, Name: name, Origin: origin}, b)
}

// listRemote lists what a restore can use, including the files that were deleted in a versioned bucket.
func listRemote(ctx context.Context, d deps.Deps, path string, s offsite.Selection) (all []api.Backup, _ error) {
	remote := d.Remotes().At(path)
	remote.Versions = true
	guests, err := offsite.Find(ctx, remote, s)
	for _, g := range guests {
		for _, e := range g.Entries() {
			all = append(all, g.View(e))
		}
	}
	return all, err
}
