// Package restore implements the commands that use existing backups: list, verify, prune and restore. They run on the
// host that the user selects, because only that host is known to have the directory.
package restore

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/backupdir"
	"virtlvm/internal/command"
	"virtlvm/internal/kinds/kit"
)

// Kinds returns the command types of this package by name.
func Kinds(d kit.Deps) map[string]command.Kind {
	return map[string]command.Kind{
		api.KindBackupList:    kit.Typed(lister{directoryCommand[api.BackupListArgs]{d}}),
		api.KindBackupVerify:  kit.Typed(verifier{directoryCommand[api.BackupVerifyArgs]{d}}),
		api.KindBackupPrune:   kit.Typed(pruner{directoryCommand[api.BackupPruneArgs]{d}}),
		api.KindBackupRestore: kit.Typed(restorer{d}),
	}
}

func noBackup(d kit.Deps, dir, guest, id string) error {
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
func guestDir(ctx context.Context, d kit.Deps, dir, guest string) (backupdir.Repo, error) {
	if guest == "" {
		return backupdir.Repo{}, kit.BadRequest("specify a guest")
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

// jobStatus reports the progress of the current qemu-img command, scaled to total bytes.
func jobStatus(ctx context.Context, jobs kit.Jobs, key string, total int64) command.Status {
	s, _ := kit.JobStatus(ctx, jobs, key)
	s.Progress.Phase = "verifying"
	if out, _, err := jobs.Output(key); err == nil && out != "" {
		s.Progress.Phase, s.Progress.Total, s.Progress.Done = "copying and comparing", total, total/1000*kit.StepProgress(out)
	}
	return s
}
