// Package backups has what the commands share that use existing backups. It finds backups in a directory or a remote, reads the
// results of jobs, reports them to the status of the policies, and tells which restore has created a volume.
package backups

import (
	"context"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/command/shared/userfiles"
)

// NoBackup returns the error for a directory that lacks a backup. guest and id may be empty.
func NoBackup(d deps.Deps, dir, guest, id string) error {
	if id != "" && !resemblesID(id) {
		return api.Errorf(api.KindNotFound, "%q is not the ID of a backup; specify one from %s", id, api.Advise("virtlvm backup list"))
	}
	what := "backup"
	if id != "" {
		what += " " + id
	}
	if guest != "" {
		what += " of guest " + guest
	}
	return api.Errorf(api.KindNotFound, "%s on %s contains no %s; see %s", dir, d.Host, what, api.Advise("virtlvm backup list"))
}

// Containing returns the subdirectories that have a backup, or the preferred ones that have any if id is empty.
func Containing(ctx context.Context, b userfiles.Backups, id string) (found []backupdir.Owned, _ error) {
	candidates := b.All()
	if id == "" {
		candidates = b.Preferred()
	}
	for _, r := range candidates {
		ids, err := r.IDs(ctx)
		if err != nil {
			return nil, refuse.TimeoutAsRefusal(err)
		}
		if len(ids) > 0 && id == "" || slices.Contains(ids, id) {
			found = append(found, r)
		}
	}
	return found, nil
}

// Only returns the subdirectory that a request selects, unless that is ambiguous.
func Only(d deps.Deps, found []backupdir.Owned, dir, guest, id string) (backupdir.Owned, error) {
	switch {
	case guest == "":
		return backupdir.Owned{}, refuse.BadRequest("specify a guest")
	case len(found) == 0:
		return backupdir.Owned{}, NoBackup(d, dir, guest, id)
	case len(found) > 1 && id == "":
		return backupdir.Owned{}, ambiguous(found, dir, guest)
	}
	return found[0], nil
}

// ambiguous returns the error for a name that selects several subdirectories.
func ambiguous(found []backupdir.Owned, dir, guest string) error {
	var choices []string
	for _, o := range found {
		if o.Unreadable != nil {
			return refuse.BadRequest("cannot choose among the guests that were named %s: %v; specify a UUID from %s",
				guest, o.Unreadable, api.Advise("virtlvm backup list --json"))
		}
		choices = append(choices, o.UUID)
	}
	return refuse.BadRequest("%s contains the backups of several guests that were named %s; specify the UUID of one (%s)",
		dir, guest, strings.Join(choices, " or "))
}

// Locate returns the subdirectories of a guest, and the one that has a backup, or its latest if id is empty.
func Locate(ctx context.Context, d deps.Deps, dir, guest, id string) (all userfiles.Backups, r backupdir.Owned, err error) {
	all, err = d.BackupRoots().Find(ctx, dir, d.BackupRoots().Query(ctx, guest, id))
	if err != nil {
		return all, r, err
	}
	reviewAbsent(ctx, d, Found{dir, all}, guest)
	found, err := Containing(ctx, all, id)
	if err != nil {
		return all, r, err
	}
	r, err = Only(d, found, dir, guest, id)
	return all, r, err
}
