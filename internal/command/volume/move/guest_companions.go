package move

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/libvirt/domain"
)

// planCompanions plans what a guest.move takes along: the snapshots of the disks, their backing images on request, and the
// record unless only some disks are selected. It returns nil if there is none of that.
func (k guestMove) planCompanions(ctx context.Context, plan *movePlan, args api.GuestMoveArgs, dom *domain.Domain, all []guestDisk) (*relocationPlanner, error) {
	var none *relocationPlanner
	if args.ToVG == "" {
		return none, nil
	}
	s, rec, err := k.newRelocationPlanner(ctx, dom)
	if err != nil || rec.VG == "" && !args.Backing {
		return none, err
	}
	// A disk that stays keeps its chain.
	var disks []guestDisk
	roots, below := map[string]bool{}, map[string]bool{}
	for _, disk := range all {
		moves := k.whyStays(ctx, disk, destination{vg: args.ToVG}, len(args.Disks) > 0) == "" && !disk.inFile()
		if roots[s.tree.Root(deps.Device(disk.name))] = moves; moves {
			disks = append(disks, disk)
		}
		layers, err := k.Engine.Chain(ctx, disk.Disk)
		if args.Backing { // otherwise no backing image moves
			tolerate.Warn(ctx, "find the backing images of disk "+disk.Target, err)
		}
		for _, layer := range layers {
			others, seen := below[layer.Volume]
			below[layer.Volume] = moves && args.Backing && (others || !seen)
		}
	}
	s.selected = func(volume model.Volume) string {
		root := s.tree.Root(deps.Device(volume.Name()))
		if moves, attached := roots[root]; volume.VG != args.ToVG && (below[volume.Name()] || root != "" && (moves || !attached && len(args.Disks) == 0)) {
			return args.ToVG
		}
		return ""
	}
	if rec.VG != "" && rec.VG != args.ToVG && len(args.Disks) == 0 {
		if err := k.checkRecordVG(ctx, rec, args.ToVG); err != nil {
			api.Warn(ctx, api.WarnLeftover, "", "the record of the guest stays in %s: %v", rec.VG, err)
		} else {
			s.Record, s.RecordVG = rec.Name(), args.ToVG
		}
	}
	plan.Relocation = s.relocation
	return s, s.addGuest(ctx, disks, all)
}
