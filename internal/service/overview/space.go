package overview

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/disk/capacity"
)

// Space answers api.RouteSpace.
func (c *Cluster) Space(ctx context.Context) ([]api.VGSpace, error) {
	ctx = view.Ensure(ctx)
	volumes, missing, err := c.withPurposes(ctx, api.VolumeFilter{})
	if err != nil {
		return nil, err
	}
	listed, err := c.Engine.ManagedVolumes(ctx) // only these say which LUNs a volume needs
	if err != nil {
		return nil, err
	}
	disks := model.DisksOf(listed)
	byVG := map[string][]api.Volume{}
	for _, v := range volumes {
		vg := tagsOf(v).VG
		byVG[vg] = append(byVG[vg], v)
	}
	needed, err := c.neededOf(ctx, volumes, listed)
	if err != nil {
		return nil, err
	}
	former := c.formerUsers(ctx)
	all := []api.VGSpace{}
	for _, g := range c.Groups() {
		space := divide(g, byVG[g.Name])
		space.Gains = gains(g, byVG[g.Name], disks, former)
		space.Gains = slices.DeleteFunc(space.Gains, func(gain api.SpaceGain) bool {
			return gain.Kind == api.GainDelete && needed[gain.Volume] != ""
		})
		space.Problem = missing
		all = append(all, space)
	}
	return all, nil
}

// neededOf returns why unattached volumes cannot be deleted, by name. A snapshot can need a medium that its guest has ejected.
func (c *Cluster) neededOf(ctx context.Context, volumes []api.Volume, listed []model.Volume) (map[string]string, error) {
	isUnattached := map[string]bool{}
	for _, v := range volumes {
		isUnattached[v.Name] = v.Purpose == api.PurposeUnattached
	}
	unattached := slices.DeleteFunc(slices.Clone(listed), func(v model.Volume) bool { return !isUnattached[v.Name()] })

	const noGuest = "none" // every use counts
	return c.Engine.Needed(ctx, noGuest, unattached, nil)
}

func divide(g capacity.Group, volumes []api.Volume) api.VGSpace {
	s := api.VGSpace{VG: g.Name, Size: g.Size, Free: g.Free, Reserve: g.Reserve(), Other: g.Size - g.Free}
	shares := map[string]*int64{
		api.PurposeDisk: &s.Disks, api.PurposeSnapshot: &s.Snapshots, api.PurposeTemplate: &s.Templates, api.PurposeBacking: &s.Templates,
		api.PurposeLeftover: &s.Leftovers, api.PurposeUnattached: &s.Unattached,
	}
	for _, v := range volumes {
		if share := shares[v.Purpose]; share != nil {
			*share += v.Size
			s.Other = max(0, s.Other-v.Size)
		}
	}
	return s
}

// gains adds to those of the VG the ones that only the administrator can decide on.
func gains(g capacity.Group, volumes []api.Volume, disks model.Disks, former formerUsers) []api.SpaceGain {
	reclaimable := map[string]int64{}
	snapshots := map[string]int64{}
	guests := map[string]string{}
	all := []api.SpaceGain{}
	for _, v := range volumes {
		tags := tagsOf(v)
		guests[v.Name] = v.Guest
		reclaimable[tags.LV] = v.Reclaimable
		deletion := api.SpaceGain{
			Kind: api.GainDelete, Bytes: v.Size, Volume: v.Name, Command: api.CommandLine("virtlvm volume delete %s", v.Name),
		}
		owner, isLayer := tags.HasTagOf(model.TagLayer)
		switch {
		case isLayer && (v.Purpose == api.PurposeSnapshot || v.Purpose == api.PurposeUnattached):
			snapshots[cmp.Or(v.Guest, owner)] += v.Size
		case v.Purpose == api.PurposeUnattached:
			deletion.What, guests[v.Name] = former.describe(v)
			all = append(all, deletion)
		case disks.CheckSuccessors(tags, model.Volume.CheckPresent) != nil: // its deletion would be refused
		case v.Purpose == api.PurposeLeftover && disks.Undecided(tags) == "" && disks.Irreplaceable(tags) != "":
			deletion.What = "leftover, but " + disks.Irreplaceable(tags)
			all = append(all, deletion)
		}
	}
	all = append(all, g.Gains(disks, reclaimable)...)
	for i, gain := range all {
		all[i].Guest = guests[gain.Volume]
	}
	for _, guest := range slices.Sorted(maps.Keys(snapshots)) {
		all = append(all, api.SpaceGain{
			Kind: api.GainSnapshots, Bytes: snapshots[guest], Guest: guest, What: "snapshots, at most",
			Command: api.CommandLine("virtlvm snapshot list %s", guest),
		})
	}
	capacity.SortGains(all)
	return all
}
