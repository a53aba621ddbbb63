package restore

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/command"
	"virtlvm/internal/command/deps"
	"virtlvm/internal/command/job/step"
)

type pruner struct {
	directoryCommand[api.BackupPruneArgs]
}

// Plan implements deps.Command.
func (k pruner) Plan(ctx context.Context, a api.BackupPruneArgs) (command.Plan, error) {
	if a.Keep < 1 {
		return command.Plan{}, deps.BadRequest("invalid number of backups to keep: %d; specify at least 1", a.Keep)
	}
	found, err := k.BackupDirs(ctx, a.Dir, a.Guest)
	if err != nil {
		return command.Plan{}, err
	}
	r, err := only(k.Deps, found.Preferred(), a.Dir, a.Guest, "")
	if err != nil {
		return command.Plan{}, err
	}
	if found.UUID != "" && r.UUID != "" && r.UUID != found.UUID {
		return command.Plan{}, deps.BadRequest("the backups in %s belong to an earlier guest named %s; to prune them, specify its UUID %s", r.Path, a.Guest, r.UUID)
	}
	return directoryPlan{Step: step.PruneBackupsStep(r.Repo, backupdir.Retention{Keep: a.Keep, NoMerge: a.NoMerge, UUID: r.UUID})}.encode(a.Dir, a.Guest)
}

// Finish implements deps.Command.
func (k pruner) Finish(ctx context.Context, c command.Command, _ directoryPlan, s command.Status) (command.Verdict, error) {
	var result api.BackupPruneResult
	if failure, err := k.jobResult(ctx, c, s, &result); failure != "" || err != nil {
		return deps.NotDone("pruning is incomplete: %s", failure), err
	}
	v := deps.Done("backups removed: %d, kept: %d; %s freed", result.Removed, result.Kept, api.FormatSize(result.Freed))
	for _, note := range result.Notes {
		v.Reason += "; " + note
	}
	return deps.WithResult(v, result)
}
