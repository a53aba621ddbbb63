package backup

import (
	"context"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/backups"
	"virtlvm/internal/command/shared/refuse"
)

// deleter implements backup.delete as a prune that keeps all other backups. In a remote, it removes whole chains.
type deleter struct{ directoryCommand }

func (k deleter) declare() command.Kind {
	return declareDirectory(k.directoryCommand, k.plan, k.removal("the deletion"))
}

func (k deleter) plan(ctx context.Context, a api.BackupDeleteArgs) (command.Plan, error) {
	if err := checkSelection(a); err != nil {
		return command.Plan{}, err
	}
	switch {
	case a.Expired:
		return k.planExpired(ctx, a)
	case a.Remote != "":
		return k.planRemote(ctx, a)
	case a.All:
		return k.planAll(ctx, a)
	}
	return k.planOne(ctx, a)
}

// checkSelection refuses a request that selects its backups in no way, or in several.
func checkSelection(a api.BackupDeleteArgs) error {
	selectsOne := a.Backup != "" || a.Dependents
	selectsMany := a.All || a.Expired
	switch {
	case !selectsMany && a.Backup == "":
		return refuse.BadRequest("specify the ID of a backup; see %s", api.Advise("virtlvm backup list"))
	case selectsOne && selectsMany, a.All && a.Expired:
		return refuse.BadRequest("select the backups in only one way: by an ID, or all, or the expired ones")
	case a.Remote != "" && !selectsMany:
		return refuse.BadRequest("a remote loses only whole chains, so a single backup cannot be deleted there")
	case a.Guest == "":
		return refuse.BadRequest("specify a guest")
	}
	return nil
}

func (k deleter) planOne(ctx context.Context, a api.BackupDeleteArgs) (command.Plan, error) {
	dir, err := backups.Directory(ctx, k.Deps, a.Dir, a.Guest, a.Backup)
	if err != nil {
		return command.Plan{}, err
	}
	_, r, err := backups.Locate(ctx, k.Deps, dir, a.Guest, a.Backup)
	if err != nil {
		return command.Plan{}, refuse.TimeoutAsRefusal(err)
	}
	ids := []string{a.Backup}
	if a.Dependents {
		ids, err = r.WithDependents(ctx, a.Backup)
		if err != nil {
			return command.Plan{}, refuse.TimeoutAsRefusal(err)
		}
	}
	out, err := k.planRemoval(ctx, r, a.Guest, backupdir.Retention{Delete: ids}, 0)
	remains := map[string]bool{}
	for _, b := range out.Backups {
		m, _ := r.Load(ctx, b.ID) //nolint:errcheck // an unreadable backup has no disks
		for _, d := range m.Disks {
			remains[d.Target] = remains[d.Target] || b.Keep
		}
	}
	maps.DeleteFunc(remains, func(_ string, kept bool) bool { return kept })
	if len(remains) > 0 {
		api.Warn(ctx, api.WarnProtection, "", "%s has no other backup of %s of guest %s",
			dir, strings.Join(slices.Sorted(maps.Keys(remains)), " or "), a.Guest)
	}
	return out, err
}
