package restore

import (
	"context"
	"path/filepath"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/command"
	"virtlvm/internal/command/deps"
)

type lister struct {
	directoryCommand[api.BackupListArgs]
}

// Plan implements deps.Command.
func (k lister) Plan(ctx context.Context, a api.BackupListArgs) (command.Plan, error) {
	repos, err := k.BackupDirs(ctx, a.Dir, a.Guest)
	if err != nil {
		return command.Plan{}, err
	}
	var p directoryPlan
	for _, r := range repos.Preferred() {
		p.Dirs = append(p.Dirs, r.Path)
	}
	return p.encode(a.Dir, a.Guest)
}

// Finish implements deps.Command.
func (k lister) Finish(ctx context.Context, _ command.Command, p directoryPlan, _ command.Status) (command.Verdict, error) {
	list := api.BackupList{Backups: []api.Backup{}}
	for _, dir := range p.Dirs {
		r := backupdir.Repo{FS: k.Files, Path: dir}
		ids, err := r.IDs(ctx)
		if err != nil {
			return deps.NotDone("%v", err), ctx.Err()
		}
		checker := r.Checker(backupdir.Headers)
		for _, id := range ids {
			b, err := checker.Open(ctx, id)
			view := api.Backup{ID: id, Guest: filepath.Base(dir)}
			if b.ID != "" {
				view = r.View(b.Manifest)
			}
			if err != nil {
				if view.Problem = err.Error(); api.KindOf(err) == api.KindUnknown {
					return deps.NotDone("%v", err), ctx.Err()
				}
			}
			list.Backups = append(list.Backups, view)
		}
	}
	return deps.WithResult(deps.Done("backups found: %d", len(list.Backups)), list)
}
