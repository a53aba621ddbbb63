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
func (k volumeMove) Place(ctx context.Context, a api.MoveArgs) (string, error) {
	if a.Volume == "" || a.ToVG == "" && a.ToPool == "" {
		return "", nil // Plan reports bad arguments; any host can transfer a lock
	}
	return k.HomeOf(ctx, a.Volume), nil
}

func (k volumeMove) Plan(ctx context.Context, a api.MoveArgs) (command.Plan, error) {
	if err := deps.CheckBandwidth(a.Bandwidth); err != nil {
		return command.Plan{}, err
	}
	if err := deps.ThinFormat(a.Thin, &a.Format); err != nil {
		return command.Plan{}, err
	}
	src, err := k.Engine.Lookup(ctx, a.Volume)
	if err != nil {
		return command.Plan{}, err
	}
	if err := movableVolume(src); err != nil {
		return command.Plan{}, err
	}
	p := movePlan{ToHost: a.ToHost, ToPool: a.ToPool, Bandwidth: a.Bandwidth, Tier: api.TierFull, Thin: a.Thin}
	toVG := a.ToVG
	if a.ToPool != "" {
		if toVG != "" {
			return command.Plan{}, deps.BadRequest("--to-vg and --to-pool cannot be used together")
		}
		if toVG, err = k.poolVG(a.ToPool); err != nil {
			return command.Plan{}, err
		}
	}
	switch {
	case toVG == "" && a.ToHost == "":
		return command.Plan{}, deps.BadRequest("no destination for %s; specify --to-vg, --to-host or --to-pool", src.Name())
	case a.ToHost != "" && toVG != "" && toVG != src.VG:
		return command.Plan{}, deps.BadRequest("cannot move %s to volume group %s and transfer its lock to %s in one command; run two moves", src.Name(), toVG, a.ToHost)
	case a.ToPool != "" && toVG == src.VG:
		p.Tier = api.TierLightweight
	case a.ToHost != "":
		p.Tier = api.TierTransfer
	}
	if p.Tier != api.TierFull && (a.Name != "" || a.Format != "" || a.FromFormat != "") {
		return command.Plan{}, deps.BadRequest("this move does not copy %s (tier %s); omit the name and format options, and --thin", src.Name(), p.Tier)
	}
	switch p.Tier {
	case api.TierTransfer:
		return k.planTransfer(ctx, p, src)
	case api.TierLightweight:
		return k.planLightweight(ctx, p, src)
	}
	d := moveDisk{Volume: src.Name(), SourceID: src.ID, Size: src.Size, Format: a.FromFormat, ToFormat: a.Format}
	if err := k.planFull(ctx, &p, &d, src, destination{vg: toVG, name: a.Name}); err != nil {
		return command.Plan{}, err
	}
	return k.full(ctx, p, toVG, nil)
}

// Investigate implements deps.Command. Without a plan it relies on the command's tag, which a new volume has from its
// creation.
func (k volumeMove) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	if len(c.Plan) > 0 {
		return k.mover.Investigate(ctx, c)
	}
	var a api.MoveArgs
	if err := deps.DecodeArgs(c.Args, &a); err != nil {
		return command.Verdict{}, err
	}
	vg, lv, err := deps.SplitName(a.Volume)
	if err != nil {
		return command.Verdict{}, err
	}
	d := moveDisk{Volume: vg + "/" + lv}
	if a.ToVG == "" && a.ToPool == "" {
		return k.transferred(ctx, movePlan{Disks: []moveDisk{d}, ToHost: a.ToHost}, nil)
	}
	if a.ToVG == "" || a.ToVG == vg {
		return deps.NeverAcknowledged(c, "the definitions of its guests"), nil
	}
	if a.Name != "" {
		lv = a.Name
	}
	d.Dest = a.ToVG + "/" + lv
	dst, err := k.dest(ctx, c.Key, d)
	switch {
	case err != nil:
		return command.Verdict{}, err
	case !dst.created:
		return deps.NotDone("cannot move %s to %s: %s became unavailable before it created anything", d.Volume, d.Dest, c.Executor), nil
	case !dst.incomplete:
		return deps.Done("%s contains the data of %s", d.Dest, d.Volume), nil
	}
	return deps.NeverAcknowledged(c, d.Volume+" and "+d.Dest), nil
}
