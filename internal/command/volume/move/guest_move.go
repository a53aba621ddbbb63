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

func (k guestMove) Plan(ctx context.Context, a api.GuestMoveArgs) (command.Plan, error) {
	if err := deps.CheckBandwidth(a.Bandwidth); err != nil {
		return command.Plan{}, err
	}
	switch {
	case a.ToVG == "" && a.ToDir == "" && a.ToHost == "":
		return command.Plan{}, deps.BadRequest("no destination for guest %s; specify --to-vg, --to-dir or --to-host", a.Guest)
	case a.ToVG != "" && a.ToDir != "":
		return command.Plan{}, deps.BadRequest("--to-vg and --to-dir cannot be used together")
	case (a.MaxDowntime != 0 || a.AutoConverge) && a.ToHost == "":
		return command.Plan{}, deps.BadRequest("--max-downtime and --auto-converge require --to-host")
	case a.Thin && a.ToVG == "":
		return command.Plan{}, deps.BadRequest("--thin requires --to-vg")
	case a.Backing && (a.ToVG == "" || a.ToHost != ""):
		return command.Plan{}, deps.BadRequest("--with-backing requires --to-vg, and cannot be used with --to-host")
	case a.ToHost != "" && a.Name != "":
		return command.Plan{}, deps.BadRequest("--name cannot be used with --to-host")
	case a.ToHost != "" && a.ToVG+a.ToDir != "":
		if plan, err := k.planStages(ctx, a); plan.Record != nil || err != nil {
			return plan, err
		}
		plan, err := k.withVolumes().Plan(ctx, a)
		plan.Record = map[string]any{"with_volumes": plan.Record}
		return plan, err
	case a.ToHost != "":
		return k.toHost(ctx, a)
	}
	if err := deps.ThinFormat(a.Thin, &a.Format); err != nil {
		return command.Plan{}, err
	}
	if a.Backing {
		if plan, err := k.planFlattening(ctx, a); plan.Record != nil || err != nil {
			return plan, err
		}
	}
	return k.toStorage(ctx, a)
}

func (k guestMove) toHost(ctx context.Context, a api.GuestMoveArgs) (command.Plan, error) {
	if len(a.Disks) > 0 || a.Format != "" {
		return command.Plan{}, deps.BadRequest("--disk and --format cannot be used with --to-host")
	}
	_, running, err := k.Local().Find(a.Guest)
	if err != nil {
		return command.Plan{}, err
	}
	a.AutoConverge = a.AutoConverge && running
	plan, err := migrate.Migration(k.mover).Plan(ctx, api.MigrateArgs{
		Guest: a.Guest, To: a.ToHost, Persistent: true, UndefineSource: true, Offline: !running, MigrationOptions: a.MigrationOptions,
	})
	plan.Record = map[string]any{"migration": plan.Record}
	return plan, err
}

func (k guestMove) Start(ctx context.Context, c command.Command, p guestMovePlan) error {
	if p.Stages != nil {
		return nil
	}
	if p.WithVolumes != nil {
		return k.withVolumes().Start(ctx, c, *p.WithVolumes)
	}
	if p.Migration != nil {
		return migrate.Migration(k.mover).Start(ctx, c, *p.Migration)
	}
	return k.mover.Start(ctx, c, p.movePlan)
}

func (k guestMove) Status(ctx context.Context, c command.Command, p guestMovePlan) (command.Status, error) {
	if p.WithVolumes != nil {
		return k.withVolumes().Status(ctx, c, *p.WithVolumes)
	}
	if p.Migration != nil {
		return migrate.Migration(k.mover).Status(ctx, c, *p.Migration)
	}
	return k.mover.Status(ctx, c, p.movePlan)
}

func (k guestMove) Finish(ctx context.Context, c command.Command, p guestMovePlan, s command.Status) (command.Verdict, error) {
	if p.Stages != nil {
		return k.finishStages(ctx, c, p)
	}
	if p.WithVolumes != nil {
		return k.withVolumes().Finish(ctx, c, *p.WithVolumes, s)
	}
	if p.Migration != nil {
		return migrate.Migration(k.mover).Finish(ctx, c, *p.Migration, s)
	}
	v, err := k.mover.Finish(ctx, c, p.movePlan, s)
	if v.Outcome == command.Done {
		v.Reason += p.leftNote()
	}
	return v, err
}

func (k guestMove) Cancel(ctx context.Context, c command.Command) error {
	var p guestMovePlan
	if err := deps.DecodeKnownPlan(c, &p); err != nil {
		return err
	}
	if p.WithVolumes != nil || p.Migration != nil {
		return k.Jobs.Stop(ctx, c.Key)
	}
	return k.mover.Cancel(ctx, c)
}

// Investigate implements deps.Command. Without a plan, the only evidence is a guest that is running on the
// destination.
func (k guestMove) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	if p := (guestMovePlan{}); deps.DecodePlan(c, &p) == nil && p.WithVolumes != nil {
		return k.withVolumes().Investigate(ctx, c, *p.WithVolumes)
	} else if p.Stages != nil {
		return deps.NotDone("%s is unavailable; see 'virtlvm guest show %s' for what has moved", c.Executor, p.Stages[0].Guest), nil
	}
	var p struct{ Migration json.RawMessage }
	if deps.DecodePlan(c, &p) == nil && p.Migration != nil {
		c.Plan = p.Migration
		return migrate.Migration(k.mover).Investigate(ctx, c)
	}
	if len(c.Plan) > 0 {
		return k.mover.Investigate(ctx, c)
	}
	var a api.GuestMoveArgs
	if err := deps.DecodeArgs(c.Args, &a); err != nil {
		return command.Verdict{}, err
	}
	if a.ToHost != "" && a.ToVG+a.ToDir == "" {
		v, err := migrate.Migration(k.mover).Judge(ctx, migrate.MigrationPlan{From: c.Executor, MigrateArgs: api.MigrateArgs{Guest: a.Guest, To: a.ToHost}})
		if err != nil || v.Outcome == command.Done {
			return v, err
		}
	}
	return deps.NeverAcknowledged(c, "guest "+a.Guest), nil
}

func (k guestMove) Place(ctx context.Context, a api.GuestMoveArgs) (string, error) {
	return k.HostOf(ctx, a.Guest)
}

func (k guestMove) Result(ctx context.Context, c command.Command, p guestMovePlan) any {
	if p.WithVolumes != nil {
		return k.withVolumes().Result(ctx, c, *p.WithVolumes)
	}
	if p.Migration != nil {
		return migrate.Migration(k.mover).Result(ctx, c, *p.Migration)
	}
	return k.mover.Result(ctx, c, p.movePlan)
}

func (k guestMove) Tend(ctx context.Context, c command.Command, _ command.Status) error {
	var p guestMovePlan
	if err := deps.DecodePlan(c, &p); err != nil {
		return err
	}
	if p.Migration != nil {
		return migrate.Migration(k.mover).Converge(ctx, c, *p.Migration)
	}
	if p.WithVolumes == nil {
		return nil
	}
	return k.withVolumes().Advance(ctx, c, *p.WithVolumes)
}
