package move

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/libvirt/domain"
)

// companions plans what a guest.move takes along: the snapshots of the disks, their backing images on request, and the
// record unless only some disks are selected. It returns nil if there is none of that.
func (k guestMove) companions(ctx context.Context, p *movePlan, a api.GuestMoveArgs, dom *domain.Domain, all []guestDisk) (*imageSet, error) {
	var none *imageSet
	if a.ToVG == "" {
		return none, nil
	}
	s, rec, err := k.imagesOf(ctx, dom)
	if err != nil || rec.VG == "" && !a.Backing {
		return none, err
	}
	// A disk that stays keeps its chain.
	var disks []guestDisk
	roots, below := map[string]bool{}, map[string]bool{}
	for _, d := range all {
		moves := k.whyStays(ctx, d, destination{vg: a.ToVG}, len(a.Disks) > 0) == "" && !d.inFile()
		if roots[s.tree.Root(deps.Device(d.name))] = moves; moves {
			disks = append(disks, d)
		}
		layers, err := k.Engine.Chain(ctx, d.Disk)
		if a.Backing { // otherwise no backing image moves
			tolerate.Warn(ctx, "find the backing images of disk "+d.Target, err)
		}
		for _, l := range layers {
			others, seen := below[l.Volume]
			below[l.Volume] = moves && a.Backing && (others || !seen)
		}
	}
	s.selected = func(v model.Volume) string {
		root := s.tree.Root(deps.Device(v.Name()))
		if moves, attached := roots[root]; v.VG != a.ToVG && (below[v.Name()] || root != "" && (moves || !attached && len(a.Disks) == 0)) {
			return a.ToVG
		}
		return ""
	}
	if rec.VG != "" && rec.VG != a.ToVG && len(a.Disks) == 0 {
		if err := k.checkRecordVG(ctx, rec, a.ToVG); err != nil {
			api.Warn(ctx, api.WarnLeftover, "", "the record of the guest stays in %s: %v", rec.VG, err)
		} else {
			s.Record, s.RecordVG = rec.Name(), a.ToVG
		}
	}
	p.Relocation = s.relocation
	return s, s.addGuest(ctx, disks, all)
}
