package backup

import (
	"cmp"
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/backup/retention"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/backups"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/san/lvm"
)

// pruner implements backup.prune.
type pruner struct{ directoryCommand }

func (k pruner) declare() command.Kind {
	return declareDirectory(k.directoryCommand, k.plan, k.removal("pruning"))
}

func (k pruner) plan(ctx context.Context, a api.BackupPruneArgs) (command.Plan, error) {
	isAmbiguous := a.Keep > 0 && a.Last != 0
	if a.Keep < 0 || isAmbiguous {
		return command.Plan{}, refuse.BadRequest(
			"invalid number of backups to keep: %d; specify at least 1, with either --keep or --keep-last", a.Keep)
	}
	a.Last = cmp.Or(a.Last, a.Keep)
	if a.Retention == (api.Retention{}) {
		return command.Plan{}, refuse.BadRequest("no backup would be kept; specify at least 1 for --keep-last or another rule")
	}
	if err := cmp.Or(retention.Check(a.Retention), refuse.InvalidBandwidth(a.Bandwidth)); err != nil {
		return command.Plan{}, err
	}
	stored, err := k.Policies().ReadIfListed(ctx)
	if err != nil {
		return command.Plan{}, api.Errorf(api.KindOf(err), "cannot determine which backups wait for their upload: %v; "+
			"to free space meanwhile, delete single backups, which %s shows", err, api.Advise("virtlvm backup list %s", a.Guest))
	}
	a.Dir, err = backups.Directory(ctx, k.Deps, cmp.Or(a.Dir, stored.Policies[a.Policy].Dir), a.Guest, "")
	if err != nil {
		return command.Plan{}, err
	}
	found, err := k.BackupRoots().BackupDirs(ctx, a.Dir, a.Guest)
	if err != nil {
		return command.Plan{}, err
	}
	r, err := backups.Only(k.Deps, found.Preferred(), a.Dir, a.Guest, "")
	if err != nil {
		return command.Plan{}, err
	}
	if found.UUID != "" && r.UUID != "" && r.UUID != found.UUID {
		return command.Plan{}, refuse.BadRequest("the backups in %s belong to an earlier guest named %s; to prune them, specify its UUID %s",
			r.Path, a.Guest, r.UUID)
	}
	keep := backupdir.Retention{
		Retention: a.Retention, TimeZone: a.TimeZone, NoMerge: a.NoMerge,
		UUID: r.UUID, Policy: a.Policy, Since: a.Since, Disks: found.Disks,
	}
	keep.OperatorBackups = stored.Policies[a.Policy].OperatorBackups
	keep.Copies = copiesOf(stored, r)
	out, err := k.planRemoval(ctx, r, a.Guest, keep, a.Bandwidth)
	for _, b := range out.Backups {
		if !b.Keep && b.Policy != a.Policy && b.Policy != "" {
			api.Warn(ctx, api.WarnProtection, "", "the rules also remove backups of policy %s", b.Policy)
		}
	}
	return out, err
}

func (k directoryCommand) planRemoval(
	ctx context.Context, r backupdir.Owned, guest string, keep backupdir.Retention, bandwidth int64,
) (command.Plan, error) {
	p, err := k.removalPlan(ctx, r, guest, keep, bandwidth)
	if err != nil {
		return command.Plan{}, err
	}
	return p.encodeRemoval(r.Path)
}

func (k directoryCommand) removalPlan(
	ctx context.Context, r backupdir.Owned, guest string, keep backupdir.Retention, bandwidth int64,
) (directoryPlan, error) {
	keep.Released = k.releasedPins(ctx, r.Repo)
	planned, err := r.PlanPrune(ctx, keep)
	if err != nil {
		return directoryPlan{}, refuse.TimeoutAsRefusal(err)
	}
	if len(planned) > 0 {
		keep.Latest = planned[len(planned)-1].ID
	}
	return directoryPlan{
		Dirs: []string{r.Path}, UUID: r.UUID, Deleted: keep.Delete, Step: step.PruneBackupsStep(r.Repo, keep, bandwidth),
		guest: guest, backups: planned,
	}, nil
}

// releasedPins returns the pins whose volumes are known to be deleted or completely restored. A volume is tagged before
// it gets its pin, so the volumes are listed last.
func (k directoryCommand) releasedPins(ctx context.Context, r backupdir.Repo) []backupdir.Pin {
	pins, err := r.Pins(ctx)
	tolerate.Warn(ctx, "read the pins of the backups", err)
	if len(pins) == 0 {
		return nil
	}
	view.Refresh(ctx)
	groups, err := k.Engine.Groups(ctx)
	tolerate.Log(ctx, "list the volume groups", err)
	return slices.DeleteFunc(pins, func(p backupdir.Pin) bool {
		i := slices.IndexFunc(groups, func(g lvm.VG) bool { return g.UUID == p.Volume.VG })
		if i < 0 {
			return true
		}
		all, err := k.Engine.Inventory(ctx, groups[i].Name)
		tolerate.Log(ctx, "list the volumes", err)
		return all == nil || slices.ContainsFunc(all, func(v model.Volume) bool { return v.ID == p.Volume && v.HasTag(model.TagRestoring) })
	})
}

// removal is the work of a prune or deletion, which action names in a failure.
func (k directoryCommand) removal(action string) func(directoryPlan) kind.Work[directoryPlan] {
	withJob := k.job(func(ctx context.Context, r *directoryRun) error { return k.finishRemoval(ctx, r, action) })
	return func(p directoryPlan) kind.Work[directoryPlan] {
		if p.Expired != nil && !p.hasJob() {
			return kind.Stepwise(k.finishWithoutRemoval)(p)
		}
		return withJob(p)
	}
}

func (k directoryCommand) finishWithoutRemoval(ctx context.Context, r *directoryRun) error {
	return k.conclude(ctx, r, api.BackupPruneResult{Kept: r.Plan.Kept})
}

func (k directoryCommand) finishRemoval(ctx context.Context, r *directoryRun, action string) error {
	var result api.BackupPruneResult
	failure, err := backups.JobResult(ctx, k.Deps, r.Command, r.Status, &result)
	k.reportDamage(ctx, r.Plan, result.Removed == 0)
	if err != nil {
		return err
	}
	if failure != nil {
		return kind.Failed("%s is incomplete: %v", action, failure)
	}
	return k.conclude(ctx, r, result)
}

func (k directoryCommand) conclude(ctx context.Context, r *directoryRun, result api.BackupPruneResult) error {
	k.noteRemoval(ctx, r, result.Kept)
	for _, note := range result.Notes {
		r.Note("%s", note)
	}
	r.SetResult(result)
	return kind.DoneWith(
		api.Textf("backups removed: %d, kept: %d", result.Removed, result.Kept),
		api.Textf("%s freed", api.FormatSize(result.Freed)))
}
