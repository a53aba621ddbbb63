package main

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"

	"github.com/hashicorp/terraform-plugin-framework-validators/mapvalidator"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/schema/validator"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"virtlvm/internal/api"
)

// disk is an element of disks. Its target identifies it, because snapshots, moves and restores change its volume.
type disk struct {
	Size   types.String `tfsdk:"size"`
	VG     types.String `tfsdk:"vg"`
	Volume types.String `tfsdk:"volume"`
	Target types.String `tfsdk:"target"`
	LV     types.String `tfsdk:"lv"`
}

func disksAttribute() schema.MapNestedAttribute {
	size := sizeAttribute("The size of a thin disk that belongs to the guest, which can only grow.")
	size.Computed = false
	return schema.MapNestedAttribute{
		Optional: true, Computed: true, Description: "Further disks, by a label of your choice. If omitted, the guest keeps those that it has.",
		Validators: []validator.Map{mapvalidator.NoNullValues(), mapvalidator.KeysAre(lvmName()...)},
		NestedObject: schema.NestedAttributeObject{Attributes: map[string]schema.Attribute{
			"size":   size,
			"vg":     schema.StringAttribute{Optional: true, Validators: lvmName(), Description: "Its volume group. A change moves it."},
			"volume": schema.StringAttribute{Optional: true, Description: "Instead, an existing volume as VG/NAME, which outlives the guest."},
			"target": schema.StringAttribute{Computed: true, Description: "Such as vdc."},
			"lv":     schema.StringAttribute{Computed: true, Description: "The name of the volume with which it began."},
		}},
	}
}

// disksOf decodes the attribute. ok is false if it or one of its elements is unknown.
func disksOf(v types.Map) (all map[string]disk, ok bool) {
	ok = v.IsNull() || !v.ElementsAs(context.Background(), &all, false).HasError()
	if all == nil || !ok {
		all = map[string]disk{}
	}
	return all, ok
}

func mapOfDisks(all map[string]disk) types.Map {
	if all == nil {
		all = map[string]disk{}
	}
	v, _ := types.MapValueFrom(context.Background(), disksAttribute().NestedObject.Type(), all) // the types match
	return v
}

func (d disk) owned() bool { return d.Volume.IsNull() }

// sameAs reports whether a wanted disk continues one of the state.
func (d disk) sameAs(prior disk) bool {
	if d.owned() {
		return known(prior.Target) && prior.owned()
	}
	return known(prior.Target) && lvName(d.Volume.ValueString()) == prior.LV.ValueString()
}

func checkDisks(config types.Map) error {
	all, _ := disksOf(config)
	for label, d := range all {
		if d.Size.IsNull() == d.Volume.IsNull() || !d.VG.IsNull() && !d.owned() {
			return fmt.Errorf("disk %q needs either a size and optionally a vg, or a volume", label)
		}
	}
	return nil
}

func planDisks(ctx context.Context, prior, next guest, config types.Map) (types.Map, error) {
	if config.IsNull() {
		return prior.Disks, nil
	}
	before, _ := disksOf(prior.Disks)
	wanted, ok := disksOf(config)
	if !ok {
		return next.Disks, nil
	}
	name := prior.Name.ValueString()
	for label, d := range wanted {
		if d.Target, d.LV = types.StringUnknown(), types.StringUnknown(); d.sameAs(before[label]) {
			if err := checkGrowth(fmt.Sprintf("disk %q of guest %s", label, name), before[label].Size, d.Size); err != nil {
				return config, err
			}
			d.Target, d.LV = before[label].Target, before[label].LV
		}
		wanted[label] = d
	}
	for label, d := range before {
		if w, stays := wanted[label]; !d.owned() || stays && w.sameAs(d) {
			continue
		}
		if prior.Protect.ValueBool() && next.Protect.ValueBool() {
			return config, fmt.Errorf("disk %q would be deleted, but guest %s is protected; keep the disk, or set protect = false", label, name)
		}
		api.Warn(ctx, api.WarnProtection, "", "disk %q (%s) of guest %s will be deleted with its data", label, d.Target.ValueString(), name)
	}
	return mapOfDisks(wanted), nil
}

func readDisks(prior types.Map, o observed) types.Map {
	all, _ := disksOf(prior)
	for label, d := range all {
		if now := o.drive(d.Target); now.Target == "" {
			delete(all, label)
		} else if d.owned() {
			d.Size = sizeText(d.Size, now.Size, extentSize)
			all[label] = d
		}
	}
	return mapOfDisks(all)
}

// changeDisks stores each change in the state at once, because a target that is free again would be taken for another disk.
func (u *updater) changeDisks(ctx context.Context) error {
	present, _ := disksOf(u.reached.Disks)
	wanted, _ := disksOf(u.next.Disks)
	defer func() { u.reached.Disks, u.next.Disks = mapOfDisks(present), mapOfDisks(present) }()
	if err := u.adjust(ctx, u.next.DiskTarget, u.next.DiskSize, u.reached.VG, u.next.VG); err != nil {
		return err
	}
	for _, label := range slices.Sorted(maps.Keys(present)) {
		if w, stays := wanted[label]; !stays || !w.sameAs(present[label]) {
			if err := u.removeDisk(ctx, present[label]); err != nil {
				return err
			}
			delete(present, label)
		}
	}
	for _, label := range slices.Sorted(maps.Keys(wanted)) {
		d, err := wanted[label], error(nil)
		if before, exists := present[label]; !exists {
			d, err = u.addDisk(ctx, label, d)
		} else if d.Target, d.LV = before.Target, before.LV; d.owned() {
			err = u.adjust(ctx, d.Target, d.Size, cmp.Or(before.VG, u.reached.VG), cmp.Or(d.VG, u.next.VG))
		}
		if err != nil {
			return err
		}
		present[label] = d
	}
	for _, d := range u.drives {
		if d.Seed {
			return u.adjust(ctx, types.StringValue(d.Target), types.StringNull(), u.reached.VG, u.next.VG)
		}
	}
	return nil
}

// adjust grows a disk, and moves it if the configuration has changed its volume group.
func (u *updater) adjust(ctx context.Context, target, size, wasVG, vg types.String) error {
	d := u.drive(target)
	if bytesOf(size) > d.Size && d.Size > 0 {
		if err := u.do(ctx, api.KindVolumeResize, api.ResizeArgs{Volume: d.Source, Size: bytesOf(size)}); err != nil {
			return err
		}
	}
	if d.Source == "" || !known(vg) || vg.Equal(wasVG) || vgName(d.Source) == vg.ValueString() {
		return nil
	}
	return u.do(ctx, api.KindGuestMove, api.GuestMoveArgs{Guest: u.Name, ToVG: vg.ValueString(), Disks: []string{d.Target}})
}

var notInLVName = regexp.MustCompile(`[^\w.+-]`)

func (u *updater) addDisk(ctx context.Context, label string, d disk) (_ disk, err error) {
	name := d.Volume.ValueString()
	if d.owned() {
		vg := cmp.Or(d.VG.ValueString(), u.next.VG.ValueString(), vgName(u.drive(u.next.DiskTarget).Source))
		name = vg + "/" + notInLVName.ReplaceAllString(u.Name, "-") + "-disk-" + label
		_, err = u.createVolume(ctx, name, newRequest(api.KindVolumeCreate, api.CreateArgs{Volume: name, Size: bytesOf(d.Size), Thin: true}))
	} else {
		name, _, err = u.resolve(ctx, name)
	}
	attached := func() int { return slices.IndexFunc(u.drives, func(d api.GuestDrive) bool { return d.Source == name }) }
	if err == nil && attached() < 0 {
		err = u.do(ctx, api.KindGuestAttach, api.AttachArgs{Guest: u.Name, Volume: name, Persistent: true})
	}
	if err == nil && attached() < 0 {
		err = fmt.Errorf("guest %s does not have %s after its attachment; see 'virtlvm guest show'", u.Name, name)
	}
	if err != nil {
		return d, err
	}
	d.Target, d.LV = types.StringValue(u.drives[attached()].Target), types.StringValue(lvName(name))
	return d, nil
}

// removeDisk deletes a volume only if it is the one that the disk began with, or its restored copy.
func (u *updater) removeDisk(ctx context.Context, d disk) error {
	now := u.drive(d.Target)
	if now.Target == "" {
		return nil
	}
	lv, err := u.origin(ctx, u.observed, now)
	if err != nil {
		return err
	}
	if err := u.detach(ctx, now.Target); err != nil || !d.owned() {
		return err
	}
	if lv != d.LV.ValueString() && !u.restored(lv, now.Target) {
		api.Warn(ctx, api.WarnLeftover, "", "%s was detached but not deleted, because the disk began as %s", now.Source, d.LV.ValueString())
		return nil
	}
	if lv != lvName(now.Source) {
		api.Warn(ctx, api.WarnLeftover, "", "%s was detached but not deleted, because it is in a snapshot; delete that, then the volume", lv)
		return nil
	}
	if err := u.run(ctx, api.KindVolumeDelete, now.Source, api.DeleteArgs{Volume: now.Source}); err != nil {
		return fmt.Errorf("%s was detached, but must be deleted by hand: %w", now.Source, err)
	}
	return nil
}

func (u *updater) detach(ctx context.Context, target string) error {
	return u.do(ctx, api.KindGuestDetach, api.DetachArgs{Guest: u.Name, Disk: target, Persistent: true})
}
