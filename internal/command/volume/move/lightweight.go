package move

import (
	"context"
	"fmt"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/definition"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/rpc"
)

// poolVG returns the volume group behind a storage pool of libvirt.
func (k mover) poolVG(pool string) (string, error) {
	ref, isLV, err := k.Resolver.Resolve(domain.Source{Pool: pool, Volume: "x"}) // any volume name yields the VG
	if err != nil {
		return "", refuse.BadRequest("%v", err)
	}
	if !isLV || ref.VG == "" {
		return "", refuse.BadRequest("storage pool %s is not a logical pool", pool)
	}
	return ref.VG, nil
}

// planLightweight plans a move between two storage pools of the same VG, which changes only definitions.
func (k mover) planLightweight(ctx context.Context, plan movePlan, src model.Volume) (command.Plan, error) {
	if plan.ToHost != "" {
		return command.Plan{}, refuse.BadRequest("--to-pool and --to-host cannot be used together; run two moves")
	}
	disk := moveDisk{Volume: src.Name(), SourceID: src.ID, Size: src.Size}
	if err := k.planUsers(plan, &disk, k.Engine.Describe(ctx, src, "")); err != nil {
		return command.Plan{}, err
	}
	if len(disk.Users) == 0 {
		return command.Plan{}, refuse.InUse("no guest defined on %s uses %s as a disk, so there is no definition to change", k.Host, src.Name())
	}
	plan.Disks = []moveDisk{disk}

	reason := fmt.Sprintf("storage pool %s refers to the same volume group, %s; only the guest's definition changes", plan.ToPool, src.VG)
	targets := []command.Target{command.VolumeTarget(src, true)}
	var volumes []api.PlannedVolume
	for _, user := range disk.Users {
		targets = append(targets, command.GuestTarget(user.UUID, user.Guest))
		volumes = append(volumes, api.PlannedVolume{
			Volume: src.Name(), Guest: user.Guest, Disk: user.Target, Tier: plan.Tier, To: plan.ToPool, Reason: reason,
		})
	}
	return command.Plan{Targets: targets, Record: plan, Volumes: volumes}, nil
}

// finishLightweight makes the definition of each guest refer to the volume by its new pool.
func (k mover) finishLightweight(ctx context.Context, r *moveRun) error {
	plan := r.Plan
	disk := plan.Disks[0]
	lv := disk.Volume[len(managedlv.VGOf(disk.Volume))+1:]
	wanted := rpc.DiskSource{Pool: plan.ToPool, Volume: lv}

	var texts []string
	for _, user := range disk.Users {
		guest := definition.Guest{Name: user.Guest, UUID: user.UUID}
		change := definition.Drive(user.Target, disk.Volume, func(turn *definition.Turn) error {
			return k.setPool(ctx, r.Command, turn, disk, user, wanted)
		})
		err := k.Editor().Edit(ctx, r.Key, guest, change.WhereverItRuns())
		if kind.IsOutcomeOpen(ctx, err) { // even after a cancellation, because the definition may have changed
			return err
		}
		k.Editor().Unlock(ctx, r.Key, guest) // an interrupted attempt may have locked it
		if record.Locked(err) {
			return kind.Failed("cannot rename disk %s of guest %s: %v", user.Target, user.Guest, err)
		}
		if err != nil {
			return err
		}
		texts = append(texts, fmt.Sprintf("disk %s of guest %s is %s of storage pool %s", user.Target, user.Guest, lv, plan.ToPool))
	}
	return kind.Done("%s", strings.Join(texts, ", "))
}

// setPool makes this host's definition of a guest refer to a volume by its new pool. A refusal is of kind in_use.
func (k mover) setPool(
	ctx context.Context, cmd command.Command, turn *definition.Turn, disk moveDisk, user diskUser, wanted rpc.DiskSource,
) error {
	defined, current, err := k.definedAt(disk, user, model.VolumeID{})
	if err != nil {
		return err
	}
	if defined != onSource {
		return refuse.InUse("it is no longer on %s", disk.Volume)
	}
	if current.Pool == wanted.Pool && current.Volume == wanted.Volume {
		return nil
	}
	if cmd.Cancelled != "" {
		return refuse.InUse("%s", cmd.Cancellation())
	}
	return turn.SetSource(ctx, user.Target, diskSource(current), wanted)
}
