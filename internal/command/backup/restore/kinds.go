// Package restore implements the commands that use existing backups: list, verify, copy, test, prune, delete and restore.
// They run on the host that the user selects, because only that host is known to have the directory.
package restore

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/produce"
)

// Types declares the command types of this package.
func Types(d deps.Deps) []deps.Type {
	return []deps.Type{
		{
			Name: api.KindBackupList, Access: deps.Members, Kind: deps.Typed(lister{directoryCommand[api.BackupListArgs]{d}}),
			Recovery: deps.OnlyBackups,
		},
		{
			Name: api.KindBackupVerify, Access: deps.Members, Kind: deps.Typed(verifier{directoryCommand[api.BackupVerifyArgs]{d}}),
			Recovery: deps.OnlyBackups,
		},
		{
			Name: api.KindBackupPrune, Access: deps.Members, Kind: deps.Typed(pruner{directoryCommand[api.BackupPruneArgs]{d}}),
			Recovery: deps.OnlyBackups,
		},
		{
			Name: api.KindBackupDelete, Access: deps.Members, Kind: deps.Typed(deleter{directoryCommand[api.BackupDeleteArgs]{d}}),
			Recovery: deps.OnlyBackups,
		},
		{
			Name: api.KindBackupCopy, Access: deps.Root("copy backups to a remote, because that needs its credentials"),
			Kind:     deps.Typed(copier{directoryCommand[api.BackupCopyArgs]{d}}),
			Recovery: deps.OnlyBackups,
		},
		{
			Name: api.KindBackupTest, Access: deps.Root("test a backup, because that runs its guest definition"),
			Kind:     deps.Typed(tester{d}),
			Recovery: deps.NoRecovery("its guest is transient, and the daemons remove its scratch volumes"),
		},
		{
			Name:     api.KindBackupRestore,
			Access:   deps.Root("restore a backup, because its guest definition can grant access to any file on the host"),
			Kind:     produce.Kind(d, restorer{d}),
			Recovery: deps.Recovery{Intent: Recover, As: []string{api.KindVolumeFlatten}},
		},
	}
}

func noBackup(d deps.Deps, dir, guest, id string) error {
	what := "backup"
	if id != "" {
		what += " " + id
	}
	if guest != "" {
		what += " of guest " + guest
	}
	return api.NewError(api.KindNotFound, dir+" on "+d.Host+" contains no "+what+"; see 'virtlvm backup list'")
}

// containing returns the subdirectories that have a backup, or the preferred ones that have any if id is empty.
func containing(ctx context.Context, b deps.Backups, id string) (found []backupdir.Owned, _ error) {
	candidates := b.All()
	if id == "" {
		candidates = b.Preferred()
	}
	for _, r := range candidates {
		ids, err := r.IDs(ctx)
		if err != nil {
			return nil, deps.Refusal(err)
		}
		if len(ids) > 0 && id == "" || slices.Contains(ids, id) {
			found = append(found, r)
		}
	}
	return found, nil
}

// only returns the subdirectory that a request selects, unless that is ambiguous.
func only(d deps.Deps, found []backupdir.Owned, dir, guest, id string) (backupdir.Owned, error) {
	switch {
	case guest == "":
		return backupdir.Owned{}, deps.BadRequest("specify a guest")
	case len(found) == 0:
		return backupdir.Owned{}, noBackup(d, dir, guest, id)
	case len(found) > 1 && id == "":
		return backupdir.Owned{}, deps.BadRequest("%s contains the backups of several guests that were named %s; specify the UUID of one (%s or %s)", dir, guest, found[0].UUID, found[1].UUID)
	}
	return found[0], nil
}

// locate returns the subdirectories of a guest, and the one that has a backup, or its latest if id is empty.
func locate(ctx context.Context, d deps.Deps, dir, guest, id string) (all deps.Backups, r backupdir.Owned, err error) {
	if all, err = d.BackupRoots().BackupDirs(ctx, dir, guest); err != nil {
		return all, r, err
	}
	found, err := containing(ctx, all, id)
	if err == nil {
		r, err = only(d, found, dir, guest, id)
	}
	return all, r, err
}
