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

// guestMovePlan is the plan of a move to another VG, or that of a migration.
type guestMovePlan struct {
	movePlan
	Migration   *migrate.MigrationPlan `json:"migration,omitempty"`
	WithVolumes *withvolumes.Plan      `json:"with_volumes,omitempty"`
	Stages      []api.GuestMoveArgs    `json:"stages,omitempty"`
	Flatten     []api.FlattenArgs      `json:"flatten,omitempty"` // after the Stages
}

func (k guestMove) Plan(ctx context.Context, args api.GuestMoveArgs) (command.Plan, error) {
	if err := deps.CheckBandwidth(args.Bandwidth); err != nil {
		return command.Plan{}, err
	}
	switch {
	case args.ToVG == "" && args.ToDir == "" && args.ToHost == "":
		return command.Plan{}, deps.BadRequest("no destination for guest %s; specify --to-vg, --to-dir or --to-host", args.Guest)
	case args.ToVG != "" && args.ToDir != "":
		return command.Plan{}, deps.BadRequest("--to-vg and --to-dir cannot be used together")
	case (args.MaxDowntime != 0 || args.AutoConverge) && args.ToHost == "":
		return command.Plan{}, deps.BadRequest("--max-downtime and --auto-converge require --to-host")
	case args.Thin && args.ToVG == "":
		return command.Plan{}, deps.BadRequest("--thin requires --to-vg")
	case args.Backing && (args.ToVG == "" || args.ToHost != ""):
		return command.Plan{}, deps.BadRequest("--with-backing requires --to-vg, and cannot be used with --to-host")
	case args.ToHost != "" && args.Name != "":
		return command.Plan{}, deps.BadRequest("--name cannot be used with --to-host")
	case args.ToHost != "" && args.ToVG+args.ToDir != "":
		if plan, err := k.planStages(ctx, args); plan.Record != nil || err != nil {
			return plan, err
		}
		plan, err := k.withVolumes().Plan(ctx, args)
		plan.Record = map[string]any{"with_volumes": plan.Record}
		return plan, err
	case args.ToHost != "":
		return k.planToHost(ctx, args)
	}
	if err := deps.ThinFormat(args.Thin, &args.Format); err != nil {
		return command.Plan{}, err
	}
	if args.Backing {
		if plan, err := k.planFlattening(ctx, args); plan.Record != nil || err != nil {
			return plan, err
		}
	}
	return k.planToStorage(ctx, args)
}

func (k guestMove) planToHost(ctx context.Context, args api.GuestMoveArgs) (command.Plan, error) {
	if len(args.Disks) > 0 || args.Format != "" {
		return command.Plan{}, deps.BadRequest("--disk and --format cannot be used with --to-host")
	}
	_, running, err := k.Local().Find(args.Guest)
	if err != nil {
		return command.Plan{}, err
	}
	args.AutoConverge = args.AutoConverge && running
	plan, err := migrate.Migration(k.mover).Plan(ctx, api.MigrateArgs{
		Guest: args.Guest, To: args.ToHost, Persistent: true, UndefineSource: true, Offline: !running, MigrationOptions: args.MigrationOptions,
	})
	plan.Record = map[string]any{"migration": plan.Record}
	return plan, err
}

func (k guestMove) Start(ctx context.Context, cmd command.Command, plan guestMovePlan) error {
	if plan.Stages != nil {
		return nil
	}
	if plan.WithVolumes != nil {
		return k.withVolumes().Start(ctx, cmd, *plan.WithVolumes)
	}
	if plan.Migration != nil {
		return migrate.Migration(k.mover).Start(ctx, cmd, *plan.Migration)
	}
	return k.mover.Start(ctx, cmd, plan.movePlan)
}

func (k guestMove) Status(ctx context.Context, cmd command.Command, plan guestMovePlan) (command.Status, error) {
	if plan.WithVolumes != nil {
		return k.withVolumes().Status(ctx, cmd, *plan.WithVolumes)
	}
	if plan.Migration != nil {
		return migrate.Migration(k.mover).Status(ctx, cmd, *plan.Migration)
	}
	return k.mover.Status(ctx, cmd, plan.movePlan)
}

func (k guestMove) Finish(ctx context.Context, cmd command.Command, plan guestMovePlan, status command.Status) (command.Verdict, error) {
	if plan.Stages != nil {
		return k.finishStages(ctx, cmd, plan)
	}
	if plan.WithVolumes != nil {
		return k.withVolumes().Finish(ctx, cmd, *plan.WithVolumes, status)
	}
	if plan.Migration != nil {
		return migrate.Migration(k.mover).Finish(ctx, cmd, *plan.Migration, status)
	}
	verdict, err := k.mover.Finish(ctx, cmd, plan.movePlan, status)
	if verdict.Outcome == command.Done {
		verdict.Reason += plan.leftNote()
	}
	return verdict, err
}

func (k guestMove) Cancel(ctx context.Context, cmd command.Command) error {
	var plan guestMovePlan
	if err := deps.DecodeKnownPlan(cmd, &plan); err != nil {
		return err
	}
	if plan.WithVolumes != nil || plan.Migration != nil {
		return k.Jobs.Stop(ctx, cmd.Key)
	}
	return k.mover.Cancel(ctx, cmd)
}

// Investigate implements deps.Command. Without a plan, the only evidence is a guest that is running on the
// destination.
func (k guestMove) Investigate(ctx context.Context, cmd command.Command) (command.Verdict, error) {
	if plan := (guestMovePlan{}); deps.DecodePlan(cmd, &plan) == nil && plan.WithVolumes != nil {
		return k.withVolumes().Investigate(ctx, cmd, *plan.WithVolumes)
	} else if plan.Stages != nil {
		return deps.NotDone("%s is unavailable; see 'virtlvm guest show %s' for what has moved", cmd.Executor, plan.Stages[0].Guest), nil
	}
	var p struct{ Migration json.RawMessage }
	if deps.DecodePlan(cmd, &p) == nil && p.Migration != nil {
		cmd.Plan = p.Migration
		return migrate.Migration(k.mover).Investigate(ctx, cmd)
	}
	if len(cmd.Plan) > 0 {
		return k.mover.Investigate(ctx, cmd)
	}
	var args api.GuestMoveArgs
	if err := deps.DecodeArgs(cmd.Args, &args); err != nil {
		return command.Verdict{}, err
	}
	if args.ToHost != "" && args.ToVG+args.ToDir == "" {
		verdict, err := migrate.Migration(k.mover).Judge(ctx, migrate.MigrationPlan{From: cmd.Executor, MigrateArgs: api.MigrateArgs{Guest: args.Guest, To: args.ToHost}})
		if err != nil || verdict.Outcome == command.Done {
			return verdict, err
		}
	}
	return deps.NeverAcknowledged(cmd, "guest "+args.Guest), nil
}

func (k guestMove) Place(ctx context.Context, args api.GuestMoveArgs) (string, error) {
	return k.HostOf(ctx, args.Guest)
}

func (k guestMove) Result(ctx context.Context, cmd command.Command, plan guestMovePlan) any {
	if plan.WithVolumes != nil {
		return k.withVolumes().Result(ctx, cmd, *plan.WithVolumes)
	}
	if plan.Migration != nil {
		return migrate.Migration(k.mover).Result(ctx, cmd, *plan.Migration)
	}
	return k.mover.Result(ctx, cmd, plan.movePlan)
}

func (k guestMove) Tend(ctx context.Context, cmd command.Command, _ command.Status) error {
	var plan guestMovePlan
	if err := deps.DecodePlan(cmd, &plan); err != nil {
		return err
	}
	if plan.Migration != nil {
		return migrate.Migration(k.mover).Converge(ctx, cmd, *plan.Migration)
	}
	if plan.WithVolumes == nil {
		return nil
	}
	return k.withVolumes().Advance(ctx, cmd, *plan.WithVolumes)
}
