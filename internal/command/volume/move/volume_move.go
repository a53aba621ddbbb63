package move

import (
	"cmp"
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/copyplan"
)

// volumeMove implements volume.move: it moves one volume to another VG or storage pool, or its lock to another host.
type volumeMove struct{ mover }

func (k volumeMove) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.MoveArgs, movePlan]{
		Place:   k.Place,
		Plan:    k.Plan,
		Explain: explainMove,
		Work:    k.chooseWork,
		Judge: func(ctx context.Context, r *moveRun) error {
			if !r.IsPlanned {
				return k.judgeRequest(ctx, r.Command, r.Plan.volumeRequest)
			}
			return k.judge(ctx, r.Command, r.Plan)
		},
		Unplanned: func(args api.MoveArgs) movePlan { return movePlan{volumeRequest: args} },
		Result:    moveResult,
	})
}

// Place selects the host that holds the volume, or else one that defines its guest.
func (k volumeMove) Place(ctx context.Context, args api.MoveArgs) (string, error) {
	if args.Volume == "" {
		return "", nil // Plan reports bad arguments
	}
	if args.ToVG == "" && args.ToPool == "" {
		return "", nil // any host can transfer a lock
	}
	if src, err := k.Engine.Lookup(ctx, args.Volume); err == nil { // otherwise Plan reports it
		if guest := k.snapshottedGuest(ctx, src); guest != "" {
			return k.Lookup().Place(ctx, guest)
		}
	}
	return k.Locking().HomeOf(ctx, args.Volume), nil
}

// Plan selects the tier of a move, and plans it.
func (k volumeMove) Plan(ctx context.Context, args api.MoveArgs) (command.Plan, error) {
	if err := refuse.InvalidBandwidth(args.Bandwidth); err != nil {
		return command.Plan{}, err
	}
	if err := copyplan.ThinFormat(args.Thin, &args.Format); err != nil {
		return command.Plan{}, err
	}
	src, err := k.Engine.Lookup(ctx, args.Volume)
	if err != nil {
		return command.Plan{}, err
	}
	if err := checkMovable(src); err != nil {
		return command.Plan{}, err
	}

	toVG, err := k.destinationVG(args)
	if err != nil {
		return command.Plan{}, err
	}
	tier, err := tierOf(args, src, toVG)
	if err != nil {
		return command.Plan{}, err
	}
	describesCopy := args.Name != "" || args.Format != "" || args.FromFormat != ""
	if tier != api.TierFull && describesCopy {
		return command.Plan{}, refuse.BadRequest("this move does not copy %s (tier %s); omit the name and format options, and --thin",
			src.Name(), tier)
	}

	plan := movePlan{ToHost: args.ToHost, ToPool: args.ToPool, Bandwidth: args.Bandwidth, Tier: tier, Thin: args.Thin}
	switch tier {
	case api.TierTransfer:
		return k.planTransfer(ctx, plan, src)
	case api.TierLightweight:
		return k.planLightweight(ctx, plan, src)
	}
	hasRecordedFormat := args.FromFormat == "" || args.FromFormat == src.Format()
	namesOtherVG := args.ToPool == "" && toVG != src.VG
	guest := k.snapshottedGuest(ctx, src)
	if guest != "" && namesOtherVG && hasRecordedFormat {
		return guestMove(k).planToStorage(ctx, api.GuestMoveArgs{
			Guest: guest, Disks: []string{src.Name()}, ToVG: toVG, Name: args.Name, Format: args.Format, Thin: args.Thin,
			MigrationOptions: api.MigrationOptions{Bandwidth: args.Bandwidth},
		})
	}
	disk := moveDisk{Volume: src.Name(), SourceID: src.ID, Size: src.Size, Format: args.FromFormat, ToFormat: args.Format}
	if err := k.planVolumeSource(ctx, &plan, &disk, src, destination{vg: toVG, name: args.Name}); err != nil {
		return command.Plan{}, err
	}
	return k.assemblePlan(ctx, plan, toVG, nil)
}

// snapshottedGuest returns the guest whose current disk a volume is, if the volume belongs to its snapshots, and otherwise "".
// Such a disk moves together with its snapshots.
func (k volumeMove) snapshottedGuest(ctx context.Context, src model.Volume) string {
	uuid, isLayer := src.HasTagOf(model.TagLayer)
	if !isLayer || src.Retired() {
		return ""
	}
	for _, use := range k.Engine.Describe(ctx, src, "").Uses {
		if use.UUID == uuid && writesAsDisk(use) {
			return use.Guest
		}
	}
	return ""
}

// destinationVG returns the VG that --to-vg or --to-pool names, or "" without either.
func (k volumeMove) destinationVG(args api.MoveArgs) (string, error) {
	if args.ToPool == "" {
		return args.ToVG, nil
	}
	if args.ToVG != "" {
		return "", refuse.BadRequest("--to-vg and --to-pool cannot be used together")
	}
	return k.poolVG(args.ToPool)
}

// tierOf selects the tier that brings a volume to its destination.
func tierOf(args api.MoveArgs, src model.Volume, toVG string) (string, error) {
	changesVG := toVG != "" && toVG != src.VG
	switch {
	case toVG == "" && args.ToHost == "":
		return "", refuse.BadRequest("no destination for %s; specify --to-vg, --to-host or --to-pool", src.Name())
	case args.ToHost != "" && changesVG:
		return "", refuse.BadRequest("cannot move %s to volume group %s and transfer its lock to %s in one command; run two moves",
			src.Name(), toVG, args.ToHost)
	case args.ToPool != "" && toVG == src.VG:
		return api.TierLightweight, nil
	case args.ToHost != "":
		return api.TierTransfer, nil
	}
	return api.TierFull, nil
}

// judgeRequest judges a command without a plan. It relies on the command's tag, which a new volume has from its creation.
func (k volumeMove) judgeRequest(ctx context.Context, cmd command.Command, args api.MoveArgs) error {
	vg, lv, err := managedlv.SplitName(args.Volume)
	if err != nil {
		return err
	}
	disk := moveDisk{Volume: vg + "/" + lv}
	if args.ToVG == "" && args.ToPool == "" {
		return k.judgeTransfer(ctx, movePlan{Disks: []moveDisk{disk}, ToHost: args.ToHost}, nil)
	}
	if args.ToVG == "" || args.ToVG == vg {
		return kind.NeverAcknowledged(cmd, "the definitions of its guests")
	}

	disk.Dest = args.ToVG + "/" + cmp.Or(args.Name, lv)
	dst, err := k.observeDest(ctx, cmd.Key, disk)
	if err != nil {
		return err
	}
	switch {
	case !dst.created:
		return nothingCreated(cmd, disk)
	case !dst.incomplete:
		return kind.Done("%s contains the data of %s", disk.Dest, disk.Volume)
	}
	return kind.NeverAcknowledged(cmd, disk.Volume+" and "+disk.Dest)
}
