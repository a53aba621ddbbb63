// Package restore implements the commands that use existing backups: list, verify, prune and restore. They run on the
// host that the user selects, because only that host is known to have the directory.
package restore

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/command"
	"virtlvm/internal/command/deps"
	"virtlvm/internal/command/produce"
)

// Kinds returns the command types of this package by name.
func Kinds(d deps.Deps) map[string]command.Kind {
	return map[string]command.Kind{
		api.KindBackupList:    deps.Typed(lister{directoryCommand[api.BackupListArgs]{d}}),
		api.KindBackupVerify:  deps.Typed(verifier{directoryCommand[api.BackupVerifyArgs]{d}}),
		api.KindBackupPrune:   deps.Typed(pruner{directoryCommand[api.BackupPruneArgs]{d}}),
		api.KindBackupRestore: produce.Kind(d, restorer{d}),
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

// guestDir returns the existing directory with a guest's backups.
func guestDir(ctx context.Context, d deps.Deps, dir, guest string) (backupdir.Repo, error) {
	if guest == "" {
		return backupdir.Repo{}, deps.BadRequest("specify a guest")
	}
	switch found, err := d.BackupDirs(ctx, dir, guest); {
	case err != nil:
		return backupdir.Repo{}, err
	case len(found) == 0:
		return backupdir.Repo{}, noBackup(d, dir, guest, "")
	default:
		return found[0], nil
	}
}
