package move

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/domain"
	"virtlvm/internal/kinds/guest"
	"virtlvm/internal/kinds/kit"
	"virtlvm/internal/model"
)

// guestMove implements guest.move: it moves a guest's disks to another VG, all or none, or migrates the guest.
type guestMove struct{ mover }

// guestMovePlan is the plan of a move to another VG, or that of a migration.
type guestMovePlan struct {
	movePlan
	Migration *guest.MigrationPlan `json:"migration,omitempty"`
}

// Plan implements kit.Command.
func (k guestMove) Plan(ctx context.Context, a api.GuestMoveArgs) (command.Plan, error) {
	if err := kit.CheckBandwidth(a.Bandwidth); err != nil {
		return command.Plan{}, err
	}
	switch {
	case (a.ToVG == "") == (a.ToHost == ""):
		return command.Plan{}, kit.BadRequest("specify either --to-vg or --to-host for guest %s", a.Guest)
	case a.ToHost != "":
		return k.toHost(ctx, a)
	}
	dom, running, err := k.FindGuest(a.Guest)
	if err != nil {
		return command.Plan{}, err
	}
	if running {
		if _, err := kit.RunningGuest(k.Guests, a.Guest, k.Host); err != nil {
			return command.Plan{}, err
		}
	}
	p := movePlan{Tier: api.TierFull, Bandwidth: a.Bandwidth}
	stays, err := k.planDisks(ctx, &p, dom, a)
	if err != nil {
		return command.Plan{}, err
	}
	switch {
	case len(p.Disks) == 0:
		return command.Plan{}, kit.BadRequest("guest %s has no disk to move to %s: each disk is already there or is not a writable managed volume", a.Guest, a.ToVG)
	case p.running() != running:
		return command.Plan{}, kit.InUse("the disks of the running guest %s differ from its definition; move them individually with 'virtlvm volume move'", a.Guest)
	}
	return k.full(ctx, p, a.ToVG, stays)
}

func (k guestMove) toHost(ctx context.Context, a api.GuestMoveArgs) (command.Plan, error) {
	if len(a.Disks) > 0 || a.Format != "" {
		return command.Plan{}, kit.BadRequest("--disk and --format cannot be used with --to-host")
	}
	_, running, err := k.FindGuest(a.Guest)
	if err != nil {
		return command.Plan{}, err
	}
	plan, err := guest.Migration(k.mover).Plan(ctx, api.MigrateArgs{
		Guest: a.Guest, To: a.ToHost, Persistent: true, UndefineSource: true, Offline: !running, Bandwidth: a.Bandwidth,
	})
	if err == nil {
		plan.Record, err = kit.EncodePlan(map[string]json.RawMessage{"migration": plan.Record})
	}
	return plan, err
}

// planDisks adds the disks that move to the plan and returns those that stay.
func (k guestMove) planDisks(ctx context.Context, p *movePlan, dom *domain.Domain, a api.GuestMoveArgs) (stays []api.PlannedVolume, err error) {
	asked := slices.Clone(a.Disks)
	for _, disk := range dom.Disks {
		v, ours, err := k.VolumeOf(ctx, dom, disk)
		if err != nil {
			return nil, err
		}
		wanted := func(s string) bool { return s == disk.Target || ours && s == v.Name() }
		named := slices.ContainsFunc(asked, wanted)
		asked = slices.DeleteFunc(asked, wanted)
		if !ours {
			if named {
				return nil, kit.BadRequest("disk %s of guest %s is not on a managed volume", disk.Target, dom.Name)
			}
			continue
		}
		why := ""
		switch {
		case len(a.Disks) > 0 && !named:
			why = "not selected with --disk"
		case v.VG == a.ToVG:
			why = "already in that volume group"
		case !named && !disk.Drive():
			why = "not a disk"
		case !named && disk.Role != model.RoleWritable:
			why = fmt.Sprintf("it is %s", disk.Role)
		}
		if why != "" {
			stays = append(stays, api.PlannedVolume{Volume: v.Name(), Guest: dom.Name, Disk: disk.Target, Tier: api.TierStays, Reason: why})
			continue
		}
		if err := movableVolume(v); err != nil {
			return nil, err
		}
		d := moveDisk{Volume: v.Name(), SourceID: v.ID, Size: v.Size, ToFormat: a.Format}
		if err := k.planFull(ctx, p, &d, v, a.ToVG, v.LV); err != nil {
			return nil, err
		}
	}
	if len(asked) > 0 {
		return nil, kit.BadRequest("guest %s has no disk %s", dom.Name, asked[0])
	}
	return stays, nil
}

// Start implements kit.Command.
func (k guestMove) Start(ctx context.Context, c command.Command, p guestMovePlan) error {
	if p.Migration != nil {
		return guest.Migration(k.mover).Start(ctx, c, *p.Migration)
	}
	return k.mover.Start(ctx, c, p.movePlan)
}

// Look implements kit.Command.
func (k guestMove) Look(ctx context.Context, c command.Command, p guestMovePlan) (command.Status, error) {
	if p.Migration != nil {
		return guest.Migration(k.mover).Look(ctx, c, *p.Migration)
	}
	return k.mover.Look(ctx, c, p.movePlan)
}

// Finish implements kit.Command.
func (k guestMove) Finish(ctx context.Context, c command.Command, p guestMovePlan, s command.Status) (command.Verdict, error) {
	if p.Migration != nil {
		return guest.Migration(k.mover).Finish(ctx, c, *p.Migration, s)
	}
	return k.mover.Finish(ctx, c, p.movePlan, s)
}

// Cancel implements kit.Command.
func (k guestMove) Cancel(ctx context.Context, c command.Command, p guestMovePlan) error {
	if p.Migration != nil {
		return guest.Migration(k.mover).Cancel(ctx, c, *p.Migration)
	}
	return k.mover.Cancel(ctx, c, p.movePlan)
}

// Investigate implements kit.Command. Without a plan, the only evidence is a guest that is running on the
// destination.
func (k guestMove) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	var p struct{ Migration json.RawMessage }
	if kit.DecodePlan(c, &p) == nil && p.Migration != nil {
		c.Plan = p.Migration
		return guest.Migration(k.mover).Investigate(ctx, c)
	}
	if len(c.Plan) > 0 {
		return k.mover.Investigate(ctx, c)
	}
	var a api.GuestMoveArgs
	if err := kit.DecodeArgs(c.Args, &a); err != nil {
		return command.Verdict{}, err
	}
	if a.ToHost != "" {
		v, err := guest.Migration(k.mover).Judge(ctx, guest.MigrationPlan{From: c.Executor, MigrateArgs: api.MigrateArgs{Guest: a.Guest, To: a.ToHost}})
		if err != nil || v.Outcome == command.Done {
			return v, err
		}
	}
	return kit.NeverAcknowledged(c, "guest "+a.Guest), nil
}

// Place implements kit.Command.
func (k guestMove) Place(ctx context.Context, a api.GuestMoveArgs) (string, error) {
	return k.HostOf(ctx, a.Guest)
}

// Result implements kit.Command.
func (k guestMove) Result(ctx context.Context, c command.Command, p guestMovePlan) any {
	if p.Migration != nil {
		return guest.Migration(k.mover).Result(ctx, c, *p.Migration)
	}
	return k.mover.Result(ctx, c, p.movePlan)
}
