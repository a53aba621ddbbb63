package deps

import (
	"context"
	"encoding/json"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
)

// IsScheduledBackup reports whether a command is the backup of a policy, which repeats it after an interruption.
func IsScheduledBackup(c command.Command) bool {
	var args api.BackupCreateArgs
	return c.Kind == api.KindBackupCreate && json.Unmarshal(c.Args, &args) == nil && args.Scheduled != nil
}

// GivesWay reports, in the plan of a type with Type.Preempts, whether this host runs a scheduled backup of a guest that the command
// would interrupt. That is false for a submission, which is planned after the interruption.
func GivesWay(ctx context.Context, d Deps, uuid string) bool {
	backsUpGuest := func(c command.Command) bool { return TargetsGuest(c, uuid) && IsScheduledBackup(c) }
	return !command.IsSubmitted(ctx) && slices.ContainsFunc(d.Commands().Executing(ctx), backsUpGuest)
}

// AheadOfBackups returns the dependencies for such a plan. They show each guest without the job of a backup that GivesWay.
func AheadOfBackups(ctx context.Context, d Deps) Deps {
	ahead := d
	ahead.backupGivesWay = func(uuid string) bool { return GivesWay(ctx, d, uuid) }
	return ahead
}
