package overview

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/lookup"
)

// drive is where a guest has a volume.
type drive struct{ guest, target string }

// users describes what the guests of all hosts do with volumes.
type users struct {
	names   map[string]string // of the guests, by UUID
	tops    map[string]drive  // by volume
	backing map[string]drive
	// readers are the names of all guests that have a volume in a drive or below one.
	readers map[string][]string
	// missing says why there may be further guests.
	missing string
}

// SelectVolumes answers api.RouteVolumes.
func (c *Cluster) SelectVolumes(ctx context.Context, f api.VolumeFilter) ([]api.Volume, error) {
	if !f.Purposes {
		return c.volumes(ctx, f)
	}
	all, _, err := c.withPurposes(view.Ensure(ctx), f)
	return all, err
}

func (c *Cluster) volumes(ctx context.Context, f api.VolumeFilter) ([]api.Volume, error) {
	if f.Brief || f.GuestUUID != "" {
		return c.Volumes.BriefVolumes(ctx, f.VG, f.GuestUUID)
	}
	return c.Volumes.Volumes(ctx, f.VG)
}

// withPurposes lists volumes. It also returns why some purposes are unknown, if they may be.
func (c *Cluster) withPurposes(ctx context.Context, f api.VolumeFilter) (_ []api.Volume, missing string, _ error) {
	all, err := c.volumes(ctx, f)
	if err != nil {
		return nil, "", err
	}
	u := c.findUsers(ctx)
	ofDisk := map[string]drive{}
	for _, v := range all {
		if d, isTop := u.tops[v.Name]; isTop && !tagsOf(v).Retired() {
			ofDisk[v.Disk.ID] = d
		}
	}
	for i, v := range all {
		purpose := u.purposeOf(v)
		d := u.tops[v.Name]
		switch purpose {
		case api.PurposeSnapshot, api.PurposeLeftover:
			d = cmp.Or(ofDisk[v.Disk.ID], u.backing[v.Name])
		case api.PurposeTemplate, api.PurposeBacking: // several guests can have it
			d = drive{}
		}
		all[i].Purpose = purpose
		all[i].Guest = cmp.Or(d.guest, u.names[attributedGuest(v)])
		all[i].Target = d.target
	}
	u.addTemplateUsers(all)
	return all, u.missing, nil
}

// addTemplateUsers combines the definitions with the tags, which also show the guests whose snapshots alone need a template.
func (u users) addTemplateUsers(all []api.Volume) {
	guestOf := map[string]string{}
	for _, v := range all {
		if v.Purpose == api.PurposeDisk || v.Purpose == api.PurposeSnapshot {
			guestOf[v.Name] = v.Guest
		}
	}
	for i, v := range all {
		if !v.Template {
			continue
		}
		names := slices.Clone(u.readers[v.Name])
		for _, overlay := range v.Children {
			if guest := guestOf[overlay]; guest != "" {
				names = append(names, guest)
			}
		}
		all[i].Users = api.SortedSet(names)
	}
}

// mayNeed reports whether a guest or an overlay has a volume, or whether that is unknown.
func (u users) mayNeed(v api.Volume) bool {
	return u.missing != "" || len(u.readers[v.Name])+len(v.Children)+len(v.Guests) > 0
}

func tagsOf(v api.Volume) model.Volume {
	vg, lv, _ := strings.Cut(v.Name, "/")
	return model.Volume{ID: model.VolumeID{LV: v.UUID}, VG: vg, LV: lv, Size: v.Size, Tags: v.Tags}
}

// attributedGuest returns the UUID of the guest that the tags of a volume name, or "".
func attributedGuest(v api.Volume) string {
	tags := tagsOf(v)
	owning, _ := tags.OwningGuest()
	detachedFrom, _ := tags.HasTagOf(model.TagGuest)
	if tags.Template() {
		return detachedFrom
	}
	return cmp.Or(tags.FormerGuest(), owning, v.Disk.Owner, detachedFrom)
}

// findUsers combines the running guests with the definitions of all hosts.
func (c *Cluster) findUsers(ctx context.Context) users {
	u := users{names: map[string]string{}, tops: map[string]drive{}, backing: map[string]drive{}, readers: map[string][]string{}}
	answers, err := c.Lookup.Everywhere(ctx, lookup.Query{Brief: true})
	u.missing = problem(cmp.Or(err, answers.Err()))
	if len(answers.Down) > 0 {
		u.missing = "the guests of " + strings.Join(answers.Down, ", ") + " are unknown, because it is down"
	}
	for _, g := range answers.Copies {
		u.names[g.UUID] = g.Name
		for _, d := range g.Disks {
			u.tops[d.Top()] = drive{g.Name, d.Target}
			for _, layer := range d.Layers {
				u.readers[layer] = append(u.readers[layer], g.Name)
			}
			for _, below := range d.Layers[min(1, len(d.Layers)):] {
				u.backing[below] = drive{g.Name, d.Target}
			}
		}
	}
	for _, g := range c.describeAll(ctx, c.Lookup.Current(ctx, answers), true) {
		u.missing = cmp.Or(u.missing, g.Problem)
		for _, d := range g.Drives {
			u.tops[d.Source] = drive{g.Name, d.Target}
			u.readers[d.Source] = append(u.readers[d.Source], g.Name)
		}
	}
	return u
}

func (u users) purposeOf(v api.Volume) string {
	tags := tagsOf(v)
	_, isRecord := tags.HasTagOf(model.TagRecord)
	_, isIncomplete := tags.HasTagOf(model.TagIncomplete)
	_, isTop := u.tops[v.Name]
	_, isBacking := u.backing[v.Name]
	switch {
	case isRecord, tags.HasTag(model.TagScratch):
		return api.PurposeInternal
	case tags.FormerTemplate() && u.mayNeed(v):
		return api.PurposeTemplate
	case tags.LeftoverKind() != "":
		return api.PurposeLeftover
	case tags.Frozen():
		return api.PurposeSnapshot
	case tags.Template():
		return api.PurposeTemplate
	case isTop:
		return api.PurposeDisk
	case isIncomplete:
		return api.PurposeIncomplete
	case isBacking, len(v.Children) > 0:
		return api.PurposeBacking
	case u.missing != "", len(v.Guests) > 0: // such as NVRAM, or the target of a block job
		return api.Unknown
	}
	return api.PurposeUnattached
}

// Disk answers api.RouteGuestDisk. Unlike the listings, it refuses a guest whose current definition is uncertain.
func (c *Cluster) Disk(ctx context.Context, guest, target string) (api.GuestDrive, error) {
	ctx = view.Ensure(ctx)
	if guest == "" || target == "" {
		return api.GuestDrive{}, api.NewError(api.KindBadRequest, "specify both a guest and a target, as in web1:vda")
	}
	g, err := c.Lookup.Resolve(ctx, guest)
	if err != nil {
		return api.GuestDrive{}, err
	}
	if err := g.CheckCertain(); err != nil {
		return api.GuestDrive{}, err
	}
	described := c.describeAll(ctx, []lookup.Copy{g.Copy}, true)[0]
	if described.Problem != "" {
		return api.GuestDrive{}, api.Errorf(api.KindUnknown, "cannot determine the disks of guest %s: %s", guest, described.Problem)
	}

	drives := described.Drives
	for _, d := range g.Disks { // a running guest can lack a disk of its definition
		if !slices.ContainsFunc(drives, func(other api.GuestDrive) bool { return other.Target == d.Target }) {
			drives = append(drives, api.GuestDrive{Target: d.Target, Device: "disk", Source: d.Top(), Format: d.Format})
		}
	}
	var targets []string
	for _, d := range drives {
		if d.Target == target {
			return d, nil
		}
		targets = append(targets, d.Target)
	}
	return api.GuestDrive{}, api.Errorf(api.KindNotFound, "guest %s has no disk %s; its disks are: %s",
		guest, api.Quote(target), cmp.Or(strings.Join(targets, ", "), "none"))
}
