package move

import (
	"context"
	"encoding/json"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/guest/migrate"
	"virtlvm/internal/command/guest/migrate/withvolumes"
	"virtlvm/internal/command/shared/deps"
)

// guestMove implements guest.move: it moves a guest's disks to a VG or directory, all or none, or migrates the guest.
type guestMove struct{ mover }

// guestMovePlan is the stored plan of a guest.move. Only one of its four forms is set.
type guestMovePlan struct {
	// movePlan moves disks within this host.
	movePlan
	// Migration moves the guest to another host.
	Migration *migrate.MigrationPlan `json:"migration,omitempty"`
	// WithVolumes moves the guest to another host, and copies its disks on the way.
	WithVolumes *withvolumes.Plan `json:"with_volumes,omitempty"`
	// Stages are run as sub-commands, followed by those of Flatten; see guest_stages.go.
	Stages  []api.GuestMoveArgs `json:"stages,omitempty"`
	Flatten []api.FlattenArgs   `json:"flatten,omitempty"`
	// Prune lists the sources that are deleted after all other stages.
	Prune []string `json:"prune,omitempty"`
}

// migration returns the migration that leaves the disks where they are.
func (k guestMove) migration() migrate.Migration { return migrate.Migration(k.mover) }

// movesDisks reports whether a request has a destination for the guest's disks.
func movesDisks(args api.GuestMoveArgs) bool { return args.ToVG != "" || args.ToDir != "" }

// Plan implements deps.Command.
func (k guestMove) Plan(ctx context.Context, args api.GuestMoveArgs) (command.Plan, error) {
	if err := checkGuestMoveArgs(args); err != nil {
		return command.Plan{}, err
	}
	if args.DeleteSource {
		return k.planWithDeletion(ctx, args)
	}
	if args.ToHost != "" && movesDisks(args) {
		return k.planToHostWithDisks(ctx, args)
	}
	if args.ToHost != "" {
		return k.planToHost(ctx, args)
	}

	if err := deps.ThinFormat(args.Thin, &args.Format); err != nil {
		return command.Plan{}, err
	}
	if args.Backing {
		staged, needed, err := k.planFlattening(ctx, args)
		if err != nil || needed {
			return staged, err
		}
	}
	return k.planToStorage(ctx, args)
}

// checkGuestMoveArgs refuses options that do not fit together.
func checkGuestMoveArgs(args api.GuestMoveArgs) error {
	if err := deps.CheckBandwidth(args.Bandwidth); err != nil {
		return err
	}

	toHost := args.ToHost != ""
	onlyToVG := args.ToVG != "" && !toHost
	tunesMigration := args.MaxDowntime != 0 || args.AutoConverge
	switch {
	case !movesDisks(args) && !toHost:
		return deps.BadRequest("no destination for guest %s; specify --to-vg, --to-dir or --to-host", args.Guest)
	case args.ToVG != "" && args.ToDir != "":
		return deps.BadRequest("--to-vg and --to-dir cannot be used together")
	case tunesMigration && !toHost:
		return deps.BadRequest("--max-downtime and --auto-converge require --to-host")
	case args.Thin && args.ToVG == "":
		return deps.BadRequest("--thin requires --to-vg")
	case args.Backing && !onlyToVG:
		return deps.BadRequest("--with-backing requires --to-vg, and cannot be used with --to-host")
	case args.DeleteSource && !movesDisks(args):
		return deps.BadRequest("--delete-source requires --to-vg or --to-dir")
	case toHost && args.Name != "":
		return deps.BadRequest("--name cannot be used with --to-host")
	}
	return nil
}

// planToHostWithDisks plans a move of both the guest and its disks: in stages, or else as one migration.
func (k guestMove) planToHostWithDisks(ctx context.Context, args api.GuestMoveArgs) (command.Plan, error) {
	if staged, ok := k.planStages(ctx, args); ok {
		return staged, nil
	}
	plan, err := k.withVolumes().Plan(ctx, args)
	plan.Record = map[string]any{"with_volumes": plan.Record} // decoded as guestMovePlan.WithVolumes
	return plan, err
}

// planToHost plans a migration, which is offline if the guest is not running.
func (k guestMove) planToHost(ctx context.Context, args api.GuestMoveArgs) (command.Plan, error) {
	if len(args.Disks) > 0 || args.Format != "" {
		return command.Plan{}, deps.BadRequest("--disk and --format cannot be used with --to-host")
	}
	_, isRunning, err := k.Local().Find(args.Guest)
	if err != nil {
		return command.Plan{}, err
	}

	args.AutoConverge = args.AutoConverge && isRunning
	plan, err := k.migration().Plan(ctx, api.MigrateArgs{
		Guest:            args.Guest,
		To:               args.ToHost,
		Persistent:       true,
		UndefineSource:   true,
		Offline:          !isRunning,
		With:             args.With,
		MigrationOptions: args.MigrationOptions,
	})
	plan.Record = map[string]any{"migration": plan.Record} // decoded as guestMovePlan.Migration
	return plan, err
}

// Start implements deps.Command.
func (k guestMove) Start(ctx context.Context, cmd command.Command, plan guestMovePlan) error {
	switch {
	case plan.Stages != nil:
		return nil // Finish submits the stages
	case plan.WithVolumes != nil:
		return k.withVolumes().Start(ctx, cmd, *plan.WithVolumes)
	case plan.Migration != nil:
		return k.migration().Start(ctx, cmd, *plan.Migration)
	}
	return k.mover.Start(ctx, cmd, plan.movePlan)
}

// Status implements deps.Command.
func (k guestMove) Status(ctx context.Context, cmd command.Command, plan guestMovePlan) (command.Status, error) {
	switch {
	case plan.Stages != nil:
		return k.stages().Status(ctx, cmd)
	case plan.WithVolumes != nil:
		return k.withVolumes().Status(ctx, cmd, *plan.WithVolumes)
	case plan.Migration != nil:
		return k.migration().Status(ctx, cmd, *plan.Migration)
	}
	return k.mover.Status(ctx, cmd, plan.movePlan)
}

// Finish implements deps.Command.
func (k guestMove) Finish(ctx context.Context, cmd command.Command, plan guestMovePlan, status command.Status) (command.Verdict, error) {
	switch {
	case plan.Stages != nil:
		return k.finishStages(ctx, cmd, plan)
	case plan.WithVolumes != nil:
		return k.withVolumes().Finish(ctx, cmd, *plan.WithVolumes, status)
	case plan.Migration != nil:
		return k.migration().Finish(ctx, cmd, *plan.Migration, status)
	}

	verdict, err := k.mover.Finish(ctx, cmd, plan.movePlan, status)
	if verdict.Outcome == command.Done {
		verdict.Reason += plan.leftNote()
	}
	return verdict, err
}

// Cancel implements deps.Command.
func (k guestMove) Cancel(ctx context.Context, cmd command.Command) error {
	var plan guestMovePlan
	if err := deps.DecodeKnownPlan(cmd, &plan); err != nil {
		return err
	}
	if plan.Stages != nil {
		return k.stages().Cancel(ctx, cmd)
	}
	if plan.WithVolumes != nil {
		return k.migration().BeginAbort(ctx, cmd, plan.WithVolumes.MigrationPlan)
	}
	if plan.Migration != nil {
		return k.migration().BeginAbort(ctx, cmd, *plan.Migration)
	}
	return k.mover.Cancel(ctx, cmd)
}

// Investigate implements deps.Command.
func (k guestMove) Investigate(ctx context.Context, cmd command.Command) (command.Verdict, error) {
	if len(cmd.Plan) == 0 {
		return k.investigateWithoutPlan(ctx, cmd)
	}

	// A plan that cannot be decoded is reported by the Investigate to which it is passed below.
	var plan guestMovePlan
	err := deps.DecodePlan(cmd, &plan)
	if err == nil && plan.WithVolumes != nil {
		return k.withVolumes().Investigate(ctx, cmd, *plan.WithVolumes)
	}
	if plan.Stages != nil {
		return deps.NotDone("%s is unavailable; see %s for what has moved",
			cmd.Executor, api.Advise("virtlvm guest show %s", plan.Stages[0].Guest)), nil
	}

	// A migration decodes its part of the plan itself.
	var encoded struct{ Migration json.RawMessage }
	err = deps.DecodePlan(cmd, &encoded)
	if err == nil && encoded.Migration != nil {
		cmd.Plan = encoded.Migration
		return k.migration().Investigate(ctx, cmd)
	}
	return k.mover.Investigate(ctx, cmd)
}

// investigateWithoutPlan judges a command whose executor never replied. The only evidence is a guest that is running on
// the destination of a migration.
func (k guestMove) investigateWithoutPlan(ctx context.Context, cmd command.Command) (command.Verdict, error) {
	var args api.GuestMoveArgs
	if err := deps.DecodeArgs(cmd.Args, &args); err != nil {
		return command.Verdict{}, err
	}

	if args.ToHost != "" && !movesDisks(args) {
		assumed := migrate.MigrationPlan{From: cmd.Executor, MigrateArgs: api.MigrateArgs{Guest: args.Guest, To: args.ToHost}}
		verdict, err := k.migration().Judge(ctx, assumed)
		if err != nil || verdict.Outcome == command.Done {
			return verdict, err
		}
	}
	return deps.NeverAcknowledged(cmd, "guest "+args.Guest), nil
}

// Place implements deps.Command.
func (k guestMove) Place(ctx context.Context, args api.GuestMoveArgs) (string, error) {
	return k.HostOf(ctx, args.Guest)
}

// Result implements deps.Command.
func (k guestMove) Result(ctx context.Context, cmd command.Command, plan guestMovePlan) any {
	switch {
	case plan.WithVolumes != nil:
		return k.withVolumes().Result(ctx, cmd, *plan.WithVolumes)
	case plan.Migration != nil:
		return k.migration().Result(ctx, cmd, *plan.Migration)
	}
	return k.mover.Result(ctx, cmd, plan.movePlan)
}

// Tend implements command.Tender.
func (k guestMove) Tend(ctx context.Context, cmd command.Command, status command.Status) error {
	var plan guestMovePlan
	if err := deps.DecodePlan(cmd, &plan); err != nil {
		return err
	}

	switch {
	case plan.Stages != nil:
		return k.stages().Tend(ctx, cmd, status)
	case plan.Migration != nil:
		return k.migration().Converge(ctx, cmd, *plan.Migration)
	case plan.WithVolumes != nil:
		return k.withVolumes().Advance(ctx, cmd, *plan.WithVolumes)
	}
	return k.shareBandwidth(ctx, cmd, plan.movePlan)
}
