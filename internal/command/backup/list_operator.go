package backup

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/access"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/backups"
)

// planForOperator lists the backups of the delegate's guest in the known directories, but none of an earlier guest with its name.
func (k lister) planForOperator(ctx context.Context, a api.BackupListArgs, delegate api.Delegate) (command.Plan, error) {
	if a != (api.BackupListArgs{Guest: a.Guest}) {
		return command.Plan{}, access.Denied("an operator can specify only the guest; run %s",
			api.Advise("virtlvm backup list %s", a.Guest))
	}
	searched, err := backups.Search(command.WithRoot(ctx, true), k.Deps, "", a.Guest, "") // the delegate has named no path
	if err != nil && len(searched) == 0 {
		return command.Plan{}, err
	}
	if err != nil {
		api.Warn(ctx, api.WarnNotChecked, "", "the list is incomplete: %v", err)
	}
	var p directoryPlan
	for _, found := range searched {
		for _, r := range found.Own {
			if found.UUID == delegate.Guest {
				p.Dirs = append(p.Dirs, r.Path)
			}
		}
	}
	return p.encode("", a.Guest)
}
