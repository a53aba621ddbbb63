package restore

import (
	"cmp"
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/backup/retention"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/command"
	"virtlvm/internal/command/deps"
	"virtlvm/internal/command/job/step"
	"virtlvm/internal/san/lvm"
)

type pruner struct {
	directoryCommand[api.BackupPruneArgs]
}

// Plan implements deps.Command.
func (k pruner) Plan(ctx context.Context, a api.BackupPruneArgs) (command.Plan, error) {
	if a.Keep < 0 || a.Keep > 0 && a.Last != 0 {
		return command.Plan{}, deps.BadRequest("invalid number of backups to keep: %d; specify at least 1, with either --keep or --keep-last", a.Keep)
	}
	if a.Last = cmp.Or(a.Last, a.Keep); a.Retention == (api.Retention{}) {
		return command.Plan{}, deps.BadRequest("no backup would be kept; specify at least 1 for --keep-last or another rule")
	}
	if err := retention.Check(a.Retention); err != nil {
		return command.Plan{}, err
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
	policy := backupdir.Retention{Retention: a.Retention, TimeZone: a.TimeZone, NoMerge: a.NoMerge, UUID: r.UUID, Released: k.releasedPins(ctx, r.Repo)}
	out, err := directoryPlan{Step: step.PruneBackupsStep(r.Repo, policy)}.encode(a.Dir, a.Guest)
	if err == nil {
		out.Backups, err = r.PlanPrune(ctx, policy)
	}
	return out, deps.Refusal(err)
}

// releasedPins returns the pins whose volumes are known to be deleted or completely restored. A volume is tagged before
// it gets its pin, so the volumes are listed last.
func (k pruner) releasedPins(ctx context.Context, r backupdir.Repo) []backupdir.Pin {
	pins, _ := r.Pins(ctx) // after an error, all remain
	if len(pins) == 0 {
		return nil
	}
	view.Refresh(ctx)
	groups, _ := k.Engine.Groups(ctx)
	return slices.DeleteFunc(pins, func(p backupdir.Pin) bool {
		i := slices.IndexFunc(groups, func(g lvm.VG) bool { return g.UUID == p.Volume.VG })
		if i < 0 {
			return true
		}
		all, _ := k.Engine.Inventory(ctx, groups[i].Name)
		return all == nil || slices.ContainsFunc(all, func(v model.Volume) bool { return v.ID == p.Volume && v.HasTag(model.TagRestoring) })
	})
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
