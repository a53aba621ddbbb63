// Package sharedvg is what commands do with the shared volume groups: their hosts, their LUNs, and the choice of one.
package sharedvg

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/san/lease"
	"virtlvm/internal/san/lun"
	"virtlvm/internal/san/lvm"
)

// Groups are the shared volume groups as this host sees them.
type Groups struct {
	Host   string
	Engine interface {
		Lookup(ctx context.Context, name string) (model.Volume, error)
		Groups(ctx context.Context) ([]lvm.VG, error)
		Hosts(ctx context.Context) (map[string]map[string]lease.Host, error)
		Evacuating(ctx context.Context, vg string) bool
	}
	Lockspaces interface{ Survey(ctx context.Context) }
	LUNs       interface {
		PVs(ctx context.Context) ([]lun.PV, error)
		Run(ctx context.Context, argv ...string) error
	}
	Peers api.Caller
}

// OpenVGs returns the shared VGs of this host that take new volumes, sorted by name. It fails if there is none.
func (g Groups) OpenVGs(ctx context.Context) ([]string, error) {
	hosts, err := g.Engine.Hosts(ctx)
	joined := slices.Sorted(maps.Keys(hosts[g.Host]))
	open := slices.DeleteFunc(joined, func(vg string) bool { return g.Engine.Evacuating(ctx, vg) })
	if len(open) > 0 {
		return open, nil
	}
	return nil, errors.Join(err, refuse.Unsupported("%s has no shared volume group through which it could reach the other hosts; see %s",
		g.Host, api.Advise("virtlvm status")))
}

// RecordVG selects the VG for a new record of a guest with some images. It prefers that of a disk, because a start lists it.
func (g Groups) RecordVG(ctx context.Context, images []string) (string, error) {
	for _, name := range images {
		if v, err := g.Engine.Lookup(ctx, name); err == nil && !g.Engine.Evacuating(ctx, v.VG) {
			return v.VG, nil
		}
	}
	vgs, err := g.OpenVGs(ctx)
	return cmp.Or(vgs...), err
}

// CurrentHosts is Engine.Hosts, but includes the VGs that have appeared since the last periodic survey.
func (g Groups) CurrentHosts(ctx context.Context) (map[string]map[string]lease.Host, error) {
	ctx = view.Ensure(ctx) // Survey reports no error, so it must use this listing
	if _, err := g.Engine.Groups(ctx); err != nil {
		return nil, err
	}
	g.Lockspaces.Survey(ctx)
	return g.Engine.Hosts(ctx)
}

// HostsIncluding is Engine.Hosts for a caller that asks who has joined some VGs. It repeats the survey only if that has missed
// one of them, which would seem to have no hosts. It ignores an empty name.
func (g Groups) HostsIncluding(ctx context.Context, vgs ...string) (map[string]map[string]lease.Host, error) {
	hosts, err := g.Engine.Hosts(ctx)
	for _, vg := range vgs {
		_, listed := hosts[g.Host][vg]
		if vg != "" && !listed {
			return g.CurrentHosts(ctx)
		}
	}
	return hosts, err
}

// CheckAllFollow verifies that every live host of one VG also has another, and answers.
func (g Groups) CheckAllFollow(ctx context.Context, from, to string) error {
	hosts, err := g.HostsIncluding(ctx, from, to)
	isLiveIn := func(host, vg string) bool {
		member, hasJoined := hosts[host][vg]
		return hasJoined && member.State != model.HostDead
	}
	var problems []api.Text
	for _, host := range slices.Sorted(maps.Keys(hosts)) {
		if !isLiveIn(host, from) {
			continue
		}
		if !isLiveIn(host, to) {
			problems = append(problems, api.Textf("%s uses %s but has not joined %s, so it could no longer run the guests; run %s",
				host, from, to, api.AdviseOn(host, "virtlvm setup --vg %s", to)))
			continue
		}
		if host == g.Host {
			continue
		}
		if err := api.CallHello.Send(ctx, g.Peers, host, api.None{}); err != nil {
			problems = append(problems, api.Textf("%s: %v", host, err))
		}
	}
	if len(problems) > 0 {
		return refuse.InUse("%s", command.JoinTexts(problems, "; also, "))
	}
	return err
}
