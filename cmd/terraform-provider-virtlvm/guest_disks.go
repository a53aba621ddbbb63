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
	"virtlvm/internal/base/model"
)

// disk is an element of disks. Its ID identifies it, because snapshots, moves and restores change its volume.
type disk struct {
	Size   types.String `tfsdk:"size"`
	VG     types.String `tfsdk:"vg"`
	Volume types.String `tfsdk:"volume"`
	Target types.String `tfsdk:"target"`
	LV     types.String `tfsdk:"lv"`
	ID     types.String `tfsdk:"id"`

	Unencrypted types.Bool `tfsdk:"unencrypted"`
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
			"target": schema.StringAttribute{Computed: true, Description: "Such as vdc; null while it is detached."},
			"id":     schema.StringAttribute{Computed: true, Description: "Its identity, which survives snapshots, moves and restores."},
			"lv":     schema.StringAttribute{Computed: true, Description: "The name of the volume with which it began."},

			"unencrypted": schema.BoolAttribute{
				Optional: true, Description: "Create it unencrypted although the guest has an encrypted disk. A later change has no effect.",
			},
		}},
	}
}

// disksOf decodes the attribute. An unknown element has an unknown size and volume.
func disksOf(v types.Map) map[string]disk {
	all := map[string]disk{}
	for label, element := range v.Elements() {
		all[label] = disk{Size: types.StringUnknown(), VG: types.StringUnknown(), Volume: types.StringUnknown()}
		if object, ok := element.(types.Object); ok && known(object) {
			all[label] = fields[disk](object)
		}
	}
	return all
}

func mapOfDisks(all map[string]disk) types.Map {
	if all == nil {
		all = map[string]disk{}
	}
	return must(types.MapValueFrom(context.Background(), disksAttribute().NestedObject.Type(), all))
}

func (d disk) owned() bool { return d.Volume.IsNull() }

// leavingDisks returns the labels of the disks of the state that a plan does not continue.
func leavingDisks(prior, next guest) (labels []string) {
	before, planned := disksOf(prior.Disks), disksOf(next.Disks)
	for _, label := range slices.Sorted(maps.Keys(before)) {
		d, listed := planned[label]
		stays := listed && d.ID.IsNull() // it could not be identified
		for _, d := range planned {
			stays = stays || known(d.ID) && d.ID.Equal(before[label].ID)
		}
		if !stays {
			labels = append(labels, label)
		}
	}
	return labels
}

// removeDisks stores each removal in the state at once.
func (u *updater) removeDisks(ctx context.Context) error {
	defer u.released()
	present := disksOf(u.reached.Disks)
	for _, label := range leavingDisks(*u.reached, u.next) {
		if err := u.removeDisk(ctx, present[label]); err != nil {
			return err
		}
		delete(present, label)
		u.reached.Disks = mapOfDisks(present)
	}
	return nil
}

// removeDisk detaches a disk, and deletes it if both the state and the shared storage say that it is the guest's own.
func (u *updater) removeDisk(ctx context.Context, d disk) error {
	all, err := u.volumes()
	if err != nil {
		return err
	}
	volumes := all.disk(d.ID.ValueString())
	if err := checkDetachable(d, volumes, u.UUID); err != nil {
		return err
	}
	if now := u.driveOf(d.ID); now.Target != "" {
		if err := u.do(ctx, api.KindGuestDetach, api.DetachArgs{Guest: u.Name, Disk: now.Source, Persistent: true}); err != nil {
			return err
		}
	}
	if !d.owned() || !u.owns(volumes.newest().Disk) || !volumes.has(isValid) {
		return nil
	}
	v, err := askAbout(ctx, u.cluster, volumes.newest().Name, host.Volume)
	if err != nil {
		return err
	}
	if len(v.Writers) > 0 {
		warn(ctx, "%s was not deleted, because guest %s uses it", v.Name, v.Writers[0])
		return u.do(ctx, api.KindVolumeAssign, api.AssignArgs{Volume: v.Name, Guest: v.Writers[0]})
	}
	if volumes.has(isLayer) || len(volumes.where(isValid)) > 1 || len(v.UsedBy) > 0 {
		warn(ctx, "%s was detached, but is still needed, as by a snapshot; it is deleted with guest %s", v.Name, u.Name)
		return u.do(ctx, api.KindVolumeAssign, api.AssignArgs{Volume: v.Name, Guest: u.Name, Label: removedLabel})
	}
	if err := u.deleteVolumes(ctx, volumes); err != nil {
		return err
	}
	return u.refresh(ctx)
}

// checkDetachable refuses to take a volume from a guest whose snapshots would keep every other guest from using it.
func checkDetachable(d disk, volumes catalog, guest string) error {
	if !d.owned() && volumes.has(func(v api.Volume) bool { return hasTag(v, model.TagLayer+guest) }) {
		return fmt.Errorf("volume %s is part of the guest's snapshots; delete those in %s before you remove it",
			d.Volume.ValueString(), api.Advise("virtlvm snapshot list %s", guest))
	}
	return nil
}

// changeDisks creates, attaches, grows and moves disks. It stores each new one in the state before it attaches it.
func (u *updater) changeDisks(ctx context.Context) error {
	if err := u.adjust(ctx, u.reached.DiskID, u.next.DiskSize, u.reached.VG, u.next.VG); err != nil {
		return err
	}
	present, planned := disksOf(u.reached.Disks), disksOf(u.next.Disks)
	for _, label := range slices.Sorted(maps.Keys(planned)) {
		d, before := planned[label], present[label]
		if d.ID.IsUnknown() {
			v, err := u.obtain(ctx, label, d)
			if err != nil {
				return err
			}
			d.ID = types.StringValue(v.Disk.ID)
			d.LV = types.StringValue(lvName(v.Name))
			present[label] = d
			u.reached.Disks = mapOfDisks(present)
		}
		id := cmp.Or(d.ID, before.ID)
		if d.Target.IsUnknown() {
			if err := u.attach(ctx, id); err != nil {
				return err
			}
			d.Target = types.StringValue(u.driveOf(id).Target)
		}
		if err := u.assign(ctx, u.driveOf(id), label, d); err != nil {
			return err
		}
		if d.owned() {
			if err := u.adjust(ctx, id, d.Size, cmp.Or(before.VG, u.reached.VG), cmp.Or(d.VG, u.next.VG)); err != nil {
				return err
			}
		}
		planned[label] = d
	}
	u.next.Disks = mapOfDisks(planned)
	for _, d := range u.drives {
		if d.Seed {
			return u.adjust(ctx, text(types.StringNull(), d.Disk.ID), types.StringNull(), u.reached.VG, u.next.VG)
		}
	}
	return nil
}

// assign stores on the shared storage what the configuration says about a disk of the guest.
func (u *updater) assign(ctx context.Context, now api.GuestDrive, label string, d disk) error {
	if !u.owns(now.Disk) || d.owned() && u.labelOf(now.Disk) == label {
		return nil
	}
	u.assigning.Lock()
	defer u.assigning.Unlock()
	v, err := askAbout(ctx, u.cluster, now.Source, host.Volume)
	if err != nil || !u.owns(v.Disk) { // a virtlvm_volume of this run has taken it
		return err
	}
	if d.owned() {
		return u.do(ctx, api.KindVolumeAssign, api.AssignArgs{Volume: now.Source, Guest: u.Name, Label: label})
	}
	return u.do(ctx, api.KindVolumeAssign, api.AssignArgs{Volume: now.Source, Independent: true, Label: d.Volume.ValueString()})
}

// adjust grows a disk, and moves it if the configuration has changed its volume group.
func (u *updater) adjust(ctx context.Context, id, size, wasVG, vg types.String) error {
	d := u.driveOf(id)
	if bytesOf(size) > d.Size && d.Size > 0 {
		if err := u.do(ctx, api.KindVolumeResize, api.ResizeArgs{Volume: d.Source, Size: bytesOf(size)}); err != nil {
			return err
		}
	}
	if d.Source == "" || !known(vg) || vg.Equal(wasVG) || vgName(d.Source) == vg.ValueString() {
		return nil
	}
	all, err := u.volumes()
	if err != nil {
		return err
	}
	if err := u.clearDestination(ctx, all.disk(d.Disk.ID), vg.ValueString()); err != nil {
		return err
	}
	return u.do(ctx, api.KindGuestMove, api.GuestMoveArgs{Guest: u.Name, ToVG: vg.ValueString(), Disks: []string{d.Target}})
}

var notInLVName = regexp.MustCompile(`[^\w.+-]`)

// creation returns the request that creates a disk of a guest.
func (d disk) creation(all catalog, vg, guest, label string) api.CreateArgs {
	name := fmt.Sprintf("%s/%.40s-disk-%s", cmp.Or(d.VG.ValueString(), vg), notInLVName.ReplaceAllString(guest, "-"), label)
	return api.CreateArgs{Volume: all.freeName(name), Size: bytesOf(d.Size), Thin: true}
}

// labelled returns the disk that was created for a guest under a label, such as by an interrupted run.
func (all catalog) labelled(guest, label string) catalog {
	return all.disk(cmp.Or(all.ids(func(v api.Volume) bool { return v.Disk.Owner == guest && v.Disk.Label == label })...))
}

// obtain finds or creates the volume for a disk that the state lacks.
func (u *updater) obtain(ctx context.Context, label string, d disk) (api.Volume, error) {
	all, err := u.volumes()
	if err != nil {
		return api.Volume{}, err
	}
	if !d.owned() {
		volumes, err := all.referenced(d.Volume.ValueString())
		return volumes.newest(), err
	}
	if volumes := all.labelled(u.UUID, label); len(volumes) > 0 {
		return volumes.current()
	}
	a := d.creation(all, cmp.Or(u.next.VG.ValueString(), vgName(u.drive(u.next.DiskTarget).Source)), u.Name, label)
	a.Owner = u.UUID
	a.Label = label
	a.Unencrypted = d.Unencrypted.ValueBool()
	if err := u.run(ctx, api.KindVolumeCreate, a.Volume, a); err != nil {
		return api.Volume{}, err
	}
	return askAbout(ctx, u.cluster, a.Volume, host.Volume)
}
