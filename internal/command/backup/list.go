package backup

import (
	"cmp"
	"context"
	"path/filepath"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/backup/offsite"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/backups"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/userfiles"
)

// lister implements backup.list.
type lister struct{ directoryCommand }

func (k lister) declare() command.Kind {
	return declareDirectory(k.directoryCommand, k.plan, kind.Stepwise(k.finish))
}

func (k lister) plan(ctx context.Context, a api.BackupListArgs) (command.Plan, error) {
	if delegate, isDelegated := command.DelegateOf(ctx); isDelegated {
		return k.planForOperator(ctx, a, delegate)
	}
	if a.Remote != "" {
		remote, err := backups.OpenRemote(ctx, k.Deps, a.Dir, a.FromRemote)
		if err != nil {
			return command.Plan{}, err
		}
		return directoryPlan{Remote: remote.Path, Selected: backups.Selection(ctx, k.Deps, a.Guest)}.encode(remote.Path, a.Guest)
	}
	searched, err := backups.Search(ctx, k.Deps, a.Dir, a.Guest, "")
	if err != nil && len(searched) == 0 {
		return command.Plan{}, err
	}
	if err != nil {
		api.Warn(ctx, api.WarnNotChecked, "", "the list is incomplete: %v", err)
	}
	var p directoryPlan
	for _, found := range searched {
		for _, r := range found.Preferred() {
			p.Dirs = append(p.Dirs, r.Path)
		}
	}
	return p.encode(a.Dir, a.Guest)
}

// finish retries no error: the command changes nothing, and its caller waits for the answer.
func (k lister) finish(ctx context.Context, r *directoryRun) error {
	found, err := k.list(ctx, r.Plan)
	if err != nil && ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		return kind.Failed("%v", err)
	}
	r.SetResult(api.BackupList{Backups: found, Directories: k.spaceOf(ctx, r.Plan)})
	return kind.Done("backups found: %d", len(found))
}

// spaceOf measures the directories of a listing. One that cannot be measured has no size.
func (k lister) spaceOf(ctx context.Context, p directoryPlan) (all []api.DirectorySpace) {
	var dirs []string
	for _, subdirectory := range p.Dirs {
		dirs = append(dirs, filepath.Dir(subdirectory))
	}
	for _, dir := range api.SortedSet(dirs) {
		space, err := k.Files.Space(ctx, dir)
		tolerate.Warn(ctx, "determine the free space", err)
		all = append(all, space)
	}
	return all
}

// deletions returns the document with the deleted guests. If that is unreadable, no backup is marked.
func deletions(ctx context.Context, d deps.Deps) policy.Document {
	stored, err := d.Policies().ReadIfListed(ctx)
	tolerate.Log(ctx, "determine which guests were deleted", err) // a recovery must not depend on the cluster
	return stored
}

func (k lister) list(ctx context.Context, p directoryPlan) ([]api.Backup, error) {
	all := []api.Backup{}
	if p.Remote != "" {
		limited, cancel := context.WithTimeout(ctx, 15*time.Minute)
		defer cancel()
		found, err := listRemote(limited, k.Deps, p.Remote, p.Selected)
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	stored := deletions(ctx, k.Deps)
	for _, dir := range p.Dirs {
		found, err := k.listDirectory(ctx, dir, stored)
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	return all, nil
}

// listDirectory also reports the losses and the damage that it finds.
func (k lister) listDirectory(ctx context.Context, dir string, stored policy.Document) ([]api.Backup, error) {
	repo := backupdir.Repo{FS: k.Files, Path: dir}
	ids, err := repo.IDs(ctx)
	if err != nil {
		return nil, err
	}
	found, err := describe(ctx, repo, ids, stored)
	if err != nil {
		return nil, err
	}
	lost, err := repo.Vanished(ctx)
	tolerate.Warn(ctx, "check for vanished backups", err)
	if len(lost) > 0 {
		api.Warn(ctx, api.WarnProtection, "", "%s", backupdir.DescribeLoss(dir, lost))
	}
	if len(lost) > 0 || slices.ContainsFunc(found, func(b api.Backup) bool { return b.Problem != "" }) {
		backups.Review(ctx, k.Deps, dir)
	}
	return found, nil
}

// describe fails only if the storage does not respond.
func describe(ctx context.Context, r backupdir.Repo, ids []string, stored policy.Document) (all []api.Backup, _ error) {
	catalog, err := r.Catalog(ctx, ids)
	for _, e := range catalog {
		view := e.View(filepath.Base(r.Path))
		view.Dir = filepath.Dir(r.Path)
		if e.Problem == nil {
			view.Verified = r.Verified(ctx, e.ID)
		}
		if e.Readable() {
			view.Test = r.Test(ctx, e.ID)
		}
		all = append(all, view)
	}
	backups.MarkDeleted(stored, filepath.Dir(r.Path), catalog, all)
	return all, err
}

// Browse lists the backups of a guest in a directory or, without a UUID, the latest backup of each guest.
func Browse(ctx context.Context, d deps.Deps, dir, uuid string) (all []api.Backup, _ error) {
	repos, err := d.BackupRoots().Find(ctx, dir, queryByUUID(d, uuid))
	stored := deletions(ctx, d)
	for _, r := range repos.All() {
		if uuid != "" && r.UUID != uuid {
			continue
		}
		ids, unlisted := r.IDs(ctx)
		if uuid == "" {
			ids = ids[max(0, len(ids)-1):]
		}
		found, stalled := describe(ctx, r.Repo, ids, stored)
		for _, b := range found {
			b.UUID = cmp.Or(b.UUID, r.UUID)
			all = append(all, b)
		}
		err = cmp.Or(stalled, unlisted, err)
		if api.KindOf(err) == api.KindUnknown {
			break
		}
	}
	return all, err
}

// queryByUUID selects a guest if this host knows its name, and otherwise all guests.
func queryByUUID(d deps.Deps, uuid string) userfiles.BackupQuery {
	if uuid == "" {
		return userfiles.BackupQuery{}
	}
	if dom, _ := d.Local().Definition("", uuid); dom != nil { //nolint:errcheck // all guests include it
		return userfiles.BackupQuery{Guest: dom.Name, UUID: uuid}
	}
	return userfiles.BackupQuery{}
}

// listRemote lists what a restore can use, including the files that were deleted in a versioned bucket.
func listRemote(ctx context.Context, d deps.Deps, path string, selected offsite.Selection) ([]api.Backup, error) {
	remote := d.Remotes().At(path)
	remote.Versions = true
	stored := deletions(ctx, d)

	var all []api.Backup
	err := offsite.With(ctx, remote, func(r offsite.Remote) error {
		guests, err := r.Find(ctx, selected, "")
		for _, guest := range guests {
			catalog := r.Catalog(ctx, guest)
			latest, _ := catalog.Find("")
			if rivals := guest.Rivals(latest, catalog); rivals != "" {
				api.Warn(ctx, api.WarnOther, "", "several clusters have uploaded guest %s: %s", cmp.Or(catalog.Name(), guest.Label), rivals)
			}
			for _, entry := range catalog {
				view := entry.View(cmp.Or(catalog.Name(), guest.Label))
				view.UUID = guest.UUID
				view.Created = entry.Time()
				all = append(all, view)
			}
			backups.MarkDeleted(stored, path, catalog, all[len(all)-len(catalog):])
		}
		if err != nil {
			return err
		}
		return ctx.Err()
	})
	return all, err
}
