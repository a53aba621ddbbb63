package vg

import (
	"cmp"
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/san/lun"
)

// Lister answers api.RouteVolumeGroups, for 'vg list' and 'vg show'.
func Lister(d deps.Deps) func(context.Context) ([]api.VolumeGroup, error) { return newSAN(d).list }

func (s san) list(ctx context.Context) ([]api.VolumeGroup, error) {
	ctx = view.Ensure(ctx)
	hosts, ignored := s.hostsOf(ctx, "")
	tolerate.Log(ctx, "list the hosts", ignored)         // a partial list is still useful
	answers, _ := hosts.askAll(ctx, request{Op: opList}) //nolint:errcheck // each answer has its problem
	global, failure := s.LUNs.GlobalLock(ctx)
	tolerate.Log(ctx, "find the global lock", failure) // there may be no lvmlockd
	names, err := s.Engine.ManagedVGs(ctx, "")
	if problem := answers[0].Problem; problem != "" {
		return nil, api.NewError(api.KindUnknown, problem)
	}
	all := []api.VolumeGroup{}
	for _, name := range names {
		g, unread := s.group(ctx, name)
		vg := api.VolumeGroup{
			Name: name, UUID: g.UUID, LockType: g.LockType, Size: g.Size, Free: g.Free, Volumes: g.Volumes,
			GlobalLock: name == global, Evacuating: slices.Contains(g.Tags, model.TagEvacuating), LUNs: []api.LUN{},
		}
		for _, pv := range answers[0].PVs {
			if pv.VG == name {
				vg.LUNs = append(vg.LUNs, hosts.describe(ctx, pv, answers))
			}
		}
		all = append(all, vg)
		err = cmp.Or(err, unread)
	}
	return all, err
}

func (c cluster) describe(ctx context.Context, pv lun.PV, answers []answer) api.LUN {
	names, err := c.LUNs.Residents(ctx, pv)
	tolerate.Log(ctx, "list the volumes on a LUN", err) // it fails for a missing one
	l := api.LUN{UUID: pv.UUID, Size: pv.Size, Used: pv.Used, Closed: !pv.Allocatable(), Leases: slices.Contains(names, lun.LeaseVolume)}
	for i, a := range answers {
		there := a.pv(pv.UUID)
		d := there.Device
		l.WWID = cmp.Or(l.WWID, d.WWID)
		problem := cmp.Or(a.Problem, there.Problem())
		l.Hosts = append(l.Hosts, api.HostLUN{Host: c.live[i], Device: d.Path, Size: d.Size, Paths: d.Paths, Problem: problem})
	}
	for _, host := range c.down {
		l.Hosts = append(l.Hosts, api.HostLUN{Host: host, Problem: "the host is down"})
	}
	slices.SortFunc(l.Hosts, func(a, b api.HostLUN) int { return cmp.Compare(a.Host, b.Host) })
	return l
}
