package vg

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
	"virtlvm/internal/command/shared/deps"
)

// CatchUp makes the LUNs usable that other hosts have added or grown without this one. It returns what is still wrong,
// and whether any host has answered. inScope selects the VGs.
func CatchUp(ctx context.Context, d deps.Deps, inScope func(vg string) bool) (compared bool, problems []*alarm.Problem) {
	s := newSAN(d)
	seen := map[string]bool{}
	hosts, unread := s.hostsOf(ctx, "")
	tolerate.Log(ctx, "list the hosts", unread)          // any host will do
	answers, _ := hosts.askAll(ctx, request{Op: opList}) //nolint:errcheck // each answer has its problem
	managed, err := s.Engine.ManagedVGs(ctx, "")
	if err != nil || answers[0].Problem != "" {
		return false, nil //nolint:nilerr // the engine reports that LVM fails
	}
	for _, a := range answers[1:] {
		compared = compared || a.Problem == ""
		for _, pv := range a.PVs {
			known := slices.Contains(managed, pv.VG)
			isForAllHosts := slices.Contains(strings.Split(pv.VGTags, ","), model.TagAllHosts)
			isWanted := known || (inScope(pv.VG) && isForAllHosts)
			worksOnlyThere := pv.Problem() == "" && answers[0].pv(pv.UUID).Problem() != ""
			if !isWanted || !worksOnlyThere || seen[pv.UUID] {
				continue
			}
			seen[pv.UUID] = true
			err := s.admit(ctx, pv.UUID, pv.Device)
			if err == nil && !known {
				_, err = s.serve(view.New(ctx), request{Op: opJoin, VG: pv.VG})
			}
			if err != nil {
				problems = append(problems, alarm.LUN.If(err, alarm.About{Name: cmp.Or(pv.Device.WWID, pv.UUID), VG: pv.VG}))
			}
		}
	}
	return compared, problems
}

// ManualMoves describes what pvmove does to the guests of this host, unless a command has started it.
func ManualMoves(ctx context.Context, d deps.Deps) (problems []*alarm.Problem) {
	all, err := d.Engine.ManagedVolumes(view.New(ctx))
	tolerate.Log(ctx, "list the volumes", err) // the engine reports that LVM fails
	for _, v := range all {
		holds := d.Engine.HoldsOf(v.ID)
		isMovedByCommand := !v.Thin() && slices.ContainsFunc(holds, isOfCommand)
		if !v.Moving || isMovedByCommand {
			continue
		}
		effect := "cannot migrate"
		if v.Thin() {
			effect = "cannot migrate, and will pause when the volume needs to grow,"
		}
		for _, h := range holds {
			if model.IsGuest(h.Owner) {
				detail := fmt.Sprintf("guest %s %s until that ends", h.Guest, effect)
				about := alarm.About{Guest: h.Guest, VG: v.VG, Volume: v.Name(), Detail: detail}
				problems = append(problems, alarm.ManualMove.Raise(about))
			}
		}
	}
	return problems
}

func isOfCommand(hold model.Hold) bool {
	_, _, isCommand := model.CommandOf(hold.Owner)
	return isCommand
}
