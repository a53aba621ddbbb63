package move

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
)

// volumeMove is volume.move.
type volumeMove struct{ mover }

// Place implements deps.Command. A volume is moved by the host that holds it, or else by one that defines its guest.
func (k volumeMove) Place(ctx context.Context, args api.MoveArgs) (string, error) {
	if args.Volume == "" || args.ToVG == "" && args.ToPool == "" {
		return "", nil // Plan reports bad arguments; any host can transfer a lock
	}
	return k.HomeOf(ctx, args.Volume), nil
}

func (k volumeMove) Plan(ctx context.Context, args api.MoveArgs) (command.Plan, error) {
	if err := deps.CheckBandwidth(args.Bandwidth); err != nil {
		return command.Plan{}, err
	}
	if err := deps.ThinFormat(args.Thin, &args.Format); err != nil {
		return command.Plan{}, err
	}
	src, err := k.Engine.Lookup(ctx, args.Volume)
	if err != nil {
		return command.Plan{}, err
	}
	if err := checkMovable(src); err != nil {
		return command.Plan{}, err
	}
	plan := movePlan{ToHost: args.ToHost, ToPool: args.ToPool, Bandwidth: args.Bandwidth, Tier: api.TierFull, Thin: args.Thin}
	toVG := args.ToVG
	if args.ToPool != "" {
		if toVG != "" {
			return command.Plan{}, deps.BadRequest("--to-vg and --to-pool cannot be used together")
		}
		if toVG, err = k.poolVG(args.ToPool); err != nil {
			return command.Plan{}, err
		}
	}
	switch {
	case toVG == "" && args.ToHost == "":
		return command.Plan{}, deps.BadRequest("no destination for %s; specify --to-vg, --to-host or --to-pool", src.Name())
	case args.ToHost != "" && toVG != "" && toVG != src.VG:
		return command.Plan{}, deps.BadRequest("cannot move %s to volume group %s and transfer its lock to %s in one command; run two moves", src.Name(), toVG, args.ToHost)
	case args.ToPool != "" && toVG == src.VG:
		plan.Tier = api.TierLightweight
	case args.ToHost != "":
		plan.Tier = api.TierTransfer
	}
	if plan.Tier != api.TierFull && (args.Name != "" || args.Format != "" || args.FromFormat != "") {
		return command.Plan{}, deps.BadRequest("this move does not copy %s (tier %s); omit the name and format options, and --thin", src.Name(), plan.Tier)
	}
	switch plan.Tier {
	case api.TierTransfer:
		return k.planTransfer(ctx, plan, src)
	case api.TierLightweight:
		return k.planLightweight(ctx, plan, src)
	}
	disk := moveDisk{Volume: src.Name(), SourceID: src.ID, Size: src.Size, Format: args.FromFormat, ToFormat: args.Format}
	if err := k.planVolumeSource(ctx, &plan, &disk, src, destination{vg: toVG, name: args.Name}); err != nil {
		return command.Plan{}, err
	}
	return k.assemblePlan(ctx, plan, toVG, nil)
}

// Investigate implements deps.Command. Without a plan it relies on the command's tag, which a new volume has from its
// creation.
func (k volumeMove) Investigate(ctx context.Context, cmd command.Command) (command.Verdict, error) {
	if len(cmd.Plan) > 0 {
		return k.mover.Investigate(ctx, cmd)
	}
	var args api.MoveArgs
	if err := deps.DecodeArgs(cmd.Args, &args); err != nil {
		return command.Verdict{}, err
	}
	vg, lv, err := deps.SplitName(args.Volume)
	if err != nil {
		return command.Verdict{}, err
	}
	disk := moveDisk{Volume: vg + "/" + lv}
	if args.ToVG == "" && args.ToPool == "" {
		return k.judgeTransfer(ctx, movePlan{Disks: []moveDisk{disk}, ToHost: args.ToHost}, nil)
	}
	if args.ToVG == "" || args.ToVG == vg {
		return deps.NeverAcknowledged(cmd, "the definitions of its guests"), nil
	}
	if args.Name != "" {
		lv = args.Name
	}
	disk.Dest = args.ToVG + "/" + lv
	dst, err := k.observeDest(ctx, cmd.Key, disk)
	switch {
	case err != nil:
		return command.Verdict{}, err
	case !dst.created:
		return deps.NotDone("cannot move %s to %s: %s became unavailable before it created anything", disk.Volume, disk.Dest, cmd.Executor), nil
	case !dst.incomplete:
		return deps.Done("%s contains the data of %s", disk.Dest, disk.Volume), nil
	}
	return deps.NeverAcknowledged(cmd, disk.Volume+" and "+disk.Dest), nil
}
