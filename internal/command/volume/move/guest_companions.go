package move

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/libvirt/domain"
)

// planCompanions plans what a guest.move takes along: the snapshots of the disks, their backing images on request, and the
// record unless only some disks are selected. all are the guest's disks. It returns nil if there is none of that.
func (k guestMove) planCompanions(
	ctx context.Context, plan *movePlan, args api.GuestMoveArgs, dom *domain.Domain, all []guestDisk,
) (*relocationPlanner, error) {
	if args.ToVG == "" {
		return nil, nil
	}
	planner, recordVolume, err := k.newRelocationPlanner(ctx, dom)
	if err != nil {
		return nil, err
	}
	hasRecord := recordVolume.VG != ""
	if !hasRecord && !args.Backing {
		return nil, nil
	}

	selection := k.selectCompanions(ctx, args, planner.tree, all)
	planner.selected = selection.destinationVG

	if hasRecord && recordVolume.VG != args.ToVG && selection.wholeGuest {
		if err := k.checkRecordVG(ctx, recordVolume, args.ToVG); err != nil {
			api.Warn(ctx, api.WarnLeftover, "", "the record of the guest stays in %s: %v", recordVolume.VG, err)
		} else {
			planner.Record = recordVolume.Name()
			planner.RecordVG = args.ToVG
		}
	}

	plan.Relocation = planner.relocation
	return planner, planner.addGuest(ctx, selection.moving, all)
}

// companionSelection decides which images move together with the disks of a guest.move. A disk that stays keeps its chain.
type companionSelection struct {
	toVG       string
	wholeGuest bool // the request has no --disk
	tree       *chain.Tree
	// moving are the disks on volumes that move.
	moving []guestDisk
	// rootMoves says for the root (chain.Tree.Root) of each of the guest's disks whether that disk moves.
	rootMoves map[string]bool
	// backingMoves is true for a volume if the request has --with-backing, and all disks whose chains include it move.
	backingMoves map[string]bool
}

// selectCompanions builds the selection from all of the guest's disks.
func (k guestMove) selectCompanions(ctx context.Context, args api.GuestMoveArgs, tree *chain.Tree, all []guestDisk) companionSelection {
	selection := companionSelection{
		toVG:         args.ToVG,
		wholeGuest:   len(args.Disks) == 0,
		tree:         tree,
		rootMoves:    map[string]bool{},
		backingMoves: map[string]bool{},
	}

	for _, disk := range all {
		moves := k.movesToVG(ctx, disk, args) && !disk.inFile()
		selection.rootMoves[tree.Root(managedlv.Device(disk.name))] = moves
		if moves {
			selection.moving = append(selection.moving, disk)
		}

		layers, err := k.Engine.Chain(ctx, disk.Disk)
		if args.Backing { // otherwise no backing image moves
			tolerate.Warn(ctx, "find the backing images of disk "+disk.Target, err)
		}
		for _, layer := range layers {
			movesSoFar, seen := selection.backingMoves[layer.Volume]
			keptByOtherDisk := seen && !movesSoFar
			selection.backingMoves[layer.Volume] = moves && args.Backing && !keptByOtherDisk
		}
	}
	return selection
}

// destinationVG returns the VG to which a volume is to move, or "" if it stays.
func (s companionSelection) destinationVG(volume model.Volume) string {
	if volume.VG == s.toVG {
		return ""
	}
	if s.backingMoves[volume.Name()] || s.layerMoves(volume) {
		return s.toVG
	}
	return ""
}

// layerMoves reports whether a volume is a layer of the guest's snapshots that moves. A layer follows its disk. If the
// guest no longer has that disk, the layer moves only with the whole guest.
func (s companionSelection) layerMoves(volume model.Volume) bool {
	root := s.tree.Root(managedlv.Device(volume.Name()))
	if root == "" {
		return false
	}
	if moves, attached := s.rootMoves[root]; attached {
		return moves
	}
	return s.wholeGuest
}
