package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/types"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// diskPlanner plans the attribute disks.
type diskPlanner struct {
	*cluster
	volumes func() (catalog, error)
	// prior is the guest that is updated or replaced, or else zero.
	prior, next guest
	replaces    bool
	history     history
}

// plan returns the disks of the configuration. Those that continue a disk of the state have its ID.
func (p diskPlanner) plan(ctx context.Context, config types.Map) (types.Map, error) {
	if config.IsUnknown() {
		if len(p.prior.Disks.Elements()) > 0 && !p.replaces {
			warn(ctx, "the disks of guest %s are known only during apply, which deletes those that are then missing", p.prior.Name.ValueString())
		}
		return config, nil
	}
	wanted := disksOf(config)
	for _, label := range slices.Sorted(maps.Keys(wanted)) {
		d, err := p.planDisk(ctx, label, wanted[label])
		if err != nil {
			return config, fmt.Errorf("disk %q: %w", label, err)
		}
		wanted[label] = d
	}
	p.next.Disks = mapOfDisks(wanted)
	if !p.replaces {
		if err := p.checkLeaving(ctx); err != nil {
			return config, err
		}
	}
	planned := p.next.Disks.Elements()
	for label, element := range config.Elements() {
		if element.IsUnknown() {
			planned[label] = element
		}
	}
	return must(types.MapValue(config.ElementType(ctx), planned)), nil
}

// continuing returns d as a disk that the state has. A detached one is attached again.
func (d disk) continuing(prior disk) disk {
	d.ID = prior.ID
	d.LV = prior.LV
	d.Target = cmp.Or(prior.Target, types.StringUnknown())
	return d
}

func (p diskPlanner) planDisk(ctx context.Context, label string, d disk) (disk, error) {
	d = d.continuing(disk{ID: types.StringUnknown(), LV: types.StringUnknown()})
	before, exists := disksOf(p.prior.Disks)[label]
	switch {
	case d.owned() && d.Size.IsNull(), known(d.Volume) && (known(d.Size) || known(d.VG)):
		return d, errors.New("specify either a size and optionally a vg, or a volume")
	case d.Volume.IsUnknown():
		return d, nil
	case !d.owned():
		return p.planVolume(ctx, label, d)
	case !exists || !before.owned() || p.replaces:
		return d, p.checkNew(ctx, label, d)
	}
	d = d.continuing(before)
	d.Size = plannedSize(d.Size, before.Size, 0)
	if err := p.checkVG(ctx, before.VG, d.VG); err != nil {
		return d, err
	}
	if d.Target.IsUnknown() {
		return d, cmp.Or(checkGrowth("it", before.Size, d.Size), p.checkAttachable(ctx, d.ID.ValueString(), true))
	}
	if err := p.checkMove(ctx, p.prior, "it", before, cmp.Or(d.VG, p.next.VG)); err != nil {
		return d, err
	}
	return d, p.checkResize(ctx, p.prior, "it", before, d.Size)
}

// checkMove refuses to move a disk that the guest no longer has, unless what has taken its place is there already.
func (c *cluster) checkMove(ctx context.Context, g guest, what string, before disk, vg types.String) error {
	if !known(vg) || vg.Equal(cmp.Or(before.VG, g.VG)) || !known(before.ID) {
		return nil
	}
	o, err := c.observe(ctx, g.ID.ValueString())
	if err != nil || o.driveOf(before.ID).Target != "" || vgName(o.drive(before.Target).Source) == vg.ValueString() {
		return err
	}
	return fmt.Errorf("%s cannot move, because the guest no longer has it; attach it, or import the guest again", what)
}

// checkResize refuses to shrink a disk, and to grow one that the guest no longer has.
func (c *cluster) checkResize(ctx context.Context, g guest, what string, before disk, size types.String) error {
	if bytesOf(size) <= bytesOf(before.Size) {
		return checkGrowth(what, before.Size, size)
	}
	o, err := c.observe(ctx, g.ID.ValueString())
	if err != nil {
		return err
	}
	id, err := o.identify(before)
	if err != nil {
		return err
	}
	now := o.driveOf(id)
	if now.Target == "" {
		return fmt.Errorf("%s cannot grow, because it is not a volume or another one has taken its place; import the guest again", what)
	}
	if bytesOf(size) <= now.Size {
		return nil
	}
	return c.probe(ctx, api.KindVolumeResize, api.ResizeArgs{Volume: now.Source, Size: bytesOf(size)})
}

// checkNew has the daemon check the creation of a disk, unless the guest already owns one with that label.
func (p diskPlanner) checkNew(ctx context.Context, label string, d disk) error {
	all, err := p.volumes()
	if err != nil {
		return err
	}
	if v := all.labelled(p.prior.ID.ValueString(), label).newest(); v.Disk.Assigned && !p.replaces {
		warn(ctx, "disk %q will be %s, which was created for guest %s under that label", label, v.Name, p.prior.Name.ValueString())
		return cmp.Or(checkHolds(v.Name, sizeOf(v), d.Size), p.checkAttachable(ctx, v.Disk.ID, true))
	}
	vg := cmp.Or(d.VG, p.next.VG).ValueString()
	if vg == "" && d.VG.IsNull() && p.next.VG.IsNull() {
		vg = vgName(all.disk(p.prior.DiskID.ValueString()).newest().Name)
	}
	if vg == "" || !known(d.Size) || !known(p.next.Name) {
		return p.checkVG(ctx, types.StringNull(), d.VG)
	}
	return p.probe(ctx, api.KindVolumeCreate, d.creation(all, vg, p.next.Name.ValueString(), label))
}

// planVolume plans an element that names a volume. The state can have that disk under any label, and as the guest's own.
func (p diskPlanner) planVolume(ctx context.Context, label string, d disk) (disk, error) {
	name, before := d.Volume.ValueString(), disksOf(p.prior.Disks)
	unchanged := d.Volume.Equal(before[label].Volume) && !p.replaces
	planned, managed := p.plannedVolume(name)
	id := planned.disk
	switch {
	case planned.template.ValueBool():
		return d, fmt.Errorf("%s is a template, which no guest can write to; specify it as the image", name)
	case unchanged:
		id = before[label].ID.ValueString()
		d = d.continuing(before[label])
	case !managed:
		all, err := p.volumes()
		if err != nil {
			return d, err
		}
		volumes, err := all.referenced(name)
		if err != nil {
			return d, err
		}
		id = volumes.newest().Disk.ID
	}
	if err := p.claimDisk(cmp.Or(id, name), label); err != nil || id == "" {
		return d, err
	}
	if id == p.prior.DiskID.ValueString() && !p.replaces {
		return d, fmt.Errorf("%s is the system disk of the guest; remove it from disks", name)
	}
	for _, b := range before {
		if b.ID.ValueString() == id && !p.replaces {
			d = d.continuing(b)
		}
	}
	if known(d.Target) {
		return d, nil
	}
	return d, p.checkAttachable(ctx, id, p.replaces)
}

// claimDisk refuses a volume that the configuration has in two places.
func (p diskPlanner) claimDisk(id, label string) error {
	if !known(p.next.Name) {
		return nil
	}
	user := fmt.Sprintf("disk %q of guest %s", label, p.next.Name.ValueString())
	if first, _ := p.claims.LoadOrStore("disk "+id, user); first != user {
		return fmt.Errorf("its volume is also %s; a writable disk can be attached only once", first)
	}
	return nil
}

// checkAttachable refuses an existing disk that the guest cannot get. Unless strict is set, another guest may still have it.
func (p diskPlanner) checkAttachable(ctx context.Context, id string, strict bool) error {
	all, err := p.volumes()
	if err != nil {
		return err
	}
	v, err := p.describe(ctx, all.disk(id))
	if err != nil {
		return err
	}
	_, managed := p.plannedVolume(v.Disk.Label)
	independent := v.Disk.Owner == model.DiskIndependent
	inState := id == p.prior.DiskID.ValueString() || slices.ContainsFunc(slices.Collect(maps.Values(disksOf(p.prior.Disks))),
		func(d disk) bool { return d.owned() && d.ID.ValueString() == id })
	labelled := v.Disk.Assigned && v.Disk.Label != ""
	foreign := labelled && v.Disk.Owner != p.prior.ID.ValueString()
	switch {
	case v.Template && !managed:
		return fmt.Errorf("%s is a template, which no guest can write to; specify it as the image", v.Name)
	case !independent && (foreign || p.replaces && (inState || labelled)):
		return fmt.Errorf("%s belongs to a guest, and would be deleted with it; run %s first",
			v.Name, api.Advise("virtlvm volume assign %s --independent", v.Name))
	}
	err = checkUnused(v, p.prior.Name.ValueString())
	if err == nil && isLayer(v) && (!known(p.prior.ID) || !hasTag(v, model.TagLayer+p.prior.ID.ValueString())) {
		err = fmt.Errorf("%s is part of the snapshots of another guest; delete them first", v.Name)
	}
	if err != nil && !strict {
		warn(ctx, "%v, unless this plan does that", err)
		return nil
	}
	return err
}

// checkLeaving allows the deletion of a disk only if it has certainly left the configuration.
func (p diskPlanner) checkLeaving(ctx context.Context) error {
	before, wanted, name := disksOf(p.prior.Disks), disksOf(p.next.Disks), p.prior.Name.ValueString()
	var added []string
	for _, label := range slices.Sorted(maps.Keys(wanted)) {
		if wanted[label].owned() && wanted[label].ID.IsUnknown() {
			added = append(added, fmt.Sprintf("%q", label))
		}
	}
	for _, label := range leavingDisks(p.prior, p.next) {
		all, err := p.volumes()
		if err != nil {
			return err
		}
		d := before[label]
		volumes := all.disk(d.ID.ValueString())
		identity := volumes.newest().Disk
		successor, listed := wanted[label]
		_, labelListed := wanted[identity.Label]
		what := fmt.Sprintf("disk %q (%s) of guest %s", label, cmp.Or(volumes.newest().Name, d.Target.ValueString()), name)
		spelling := fmt.Sprintf("%q = { size = %s }", label, d.Size)
		switch {
		case successor.Volume.IsUnknown(): // the plan is repeated during apply
		case !d.owned():
			if err := checkDetachable(d, volumes, p.prior.ID.ValueString()); err != nil {
				return err
			}
		case identity.Assigned && identity.Owner != p.prior.ID.ValueString():
			warn(ctx, "%s has got another owner, and will only be detached", what)
		case p.neverListed(label, d):
			return fmt.Errorf("the imported %s is not in the configuration; add %s to disks, or detach and delete it by hand", what, spelling)
		case listed:
			return fmt.Errorf("%s would be deleted for another volume; keep %s, or apply its removal first", what, spelling)
		case len(added) > 0:
			return fmt.Errorf("%s would be deleted, and %s created empty; to keep the data, write %s, and otherwise apply the removal first",
				what, strings.Join(added, " and "), spelling)
		case labelListed:
			return fmt.Errorf("%s would be deleted, but now has the label %q, which is in disks; keep %s, or give it a label of its own",
				what, identity.Label, spelling)
		case p.prior.Protect.ValueBool() && p.next.Protect.ValueBool():
			return fmt.Errorf("%s would be deleted, but the guest is protected; keep the disk, or set protect = false", what)
		default:
			if err := p.claimFate(volumes.newest(), diskDeleted); err != nil {
				return err
			}
			warn(ctx, "%s will be deleted with its data", what)
		}
	}
	return nil
}

// neverListed reports whether a disk came with an import, and no applied configuration is known to have had it.
func (p diskPlanner) neverListed(label string, d disk) bool {
	addedLater := p.history.Version == 0 && label != d.Target.ValueString() // release 0.3.0 has imported disks by their targets
	return p.history.Imported && !p.history.DisksListed && !addedLater
}
