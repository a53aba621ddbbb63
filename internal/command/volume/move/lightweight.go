package move

import (
	"context"
	"fmt"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/rpc"
)

// poolVG is the volume group behind a storage pool of libvirt.
func (k mover) poolVG(pool string) (string, error) {
	ref, isLV, err := k.Resolver.Resolve(domain.Source{Pool: pool, Volume: "x"})
	switch {
	case err != nil:
		return "", deps.BadRequest("%v", err)
	case !isLV || ref.VG == "":
		return "", deps.BadRequest("storage pool %s is not a logical pool", pool)
	}
	return ref.VG, nil
}

// planLightweight plans a move between two storage pools of the same VG, which changes only definitions.
func (k mover) planLightweight(ctx context.Context, p movePlan, src model.Volume) (command.Plan, error) {
	if p.ToHost != "" {
		return command.Plan{}, deps.BadRequest("--to-pool and --to-host cannot be used together; run two moves")
	}
	d := moveDisk{Volume: src.Name(), SourceID: src.ID, Size: src.Size}
	if err := k.planUsers(p, &d, k.Engine.Describe(ctx, src, "")); err != nil {
		return command.Plan{}, err
	}
	if len(d.Users) == 0 {
		return command.Plan{}, deps.InUse("no guest defined on %s uses %s as a disk, so there is no definition to change", k.Host, src.Name())
	}
	p.Disks = []moveDisk{d}
	targets := []command.Target{deps.VolumeTarget(src, true)}
	var volumes []api.PlannedVolume
	for _, u := range d.Users {
		targets = append(targets, deps.GuestTarget(u.UUID, u.Guest))
		volumes = append(volumes, api.PlannedVolume{
			Volume: src.Name(), Guest: u.Guest, Disk: u.Target, Tier: p.Tier, To: p.ToPool,
			Reason: fmt.Sprintf("storage pool %s refers to the same volume group, %s; only the guest's definition changes", p.ToPool, src.VG),
		})
	}
	return command.Plan{Targets: targets, Record: p, Volumes: volumes}, nil
}

// rename changes the name in the definitions.
func (k mover) rename(ctx context.Context, c command.Command, p movePlan) (command.Verdict, error) {
	d := p.Disks[0]
	to := rpc.DiskSource{Pool: p.ToPool, Volume: d.Volume[len(deps.VGOf(d.Volume))+1:]}
	var texts []string
	for _, u := range d.Users {
		at, from, err := k.definedAt(d, u, model.VolumeID{})
		switch {
		case err != nil:
			return command.Verdict{}, err
		case at != onSource:
			return deps.NotDone("disk %s of guest %s is no longer on %s", u.Target, u.Guest, d.Volume), nil
		case from.Pool != to.Pool || from.Volume != to.Volume:
			if c.Cancelled != "" {
				return deps.NotDone("cannot rename disk %s of guest %s: it was cancelled: %s", u.Target, u.Guest, c.Cancelled), nil
			}
			note, err := k.rewrite(ctx, d, u, from, to)
			if err != nil {
				return command.Verdict{}, err
			}
			if note != "" {
				return deps.NotDone("cannot rename disk %s of guest %s: %s", u.Target, u.Guest, strings.TrimPrefix(note, "; ")), nil
			}
		}
		texts = append(texts, fmt.Sprintf("disk %s of guest %s is %s of storage pool %s", u.Target, u.Guest, to.Volume, p.ToPool))
		if err := k.SpreadDrive(ctx, u.Guest, u.UUID, u.Target, d.Volume); err != nil {
			return command.Verdict{}, err
		}
	}
	return deps.Done("%s", strings.Join(texts, ", ")), nil
}
