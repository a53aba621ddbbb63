package status

import (
	"context"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// addDisks adds the identities of the disks to a listing. complete means that it has the volumes of all VGs.
func (rp *Reporter) addDisks(ctx context.Context, listing []api.Volume, complete bool) error {
	var volumes []model.Volume
	for _, v := range listing {
		vg, lv, _ := strings.Cut(v.Name, "/")
		volumes = append(volumes, model.Volume{ID: model.VolumeID{LV: v.UUID}, VG: vg, LV: lv, Tags: v.Tags})
	}
	disks := model.DisksOf(volumes)
	dependsOnOthers := func(v model.Volume) bool {
		_, copied := v.HasTagOf(model.TagCopyOf)
		return v.InheritsDisk() || copied && v.Template()
	}
	if !complete && slices.ContainsFunc(volumes, dependsOnOthers) {
		all, err := rp.Catalog.ManagedVolumes(ctx)
		if err != nil {
			return err
		}
		disks = model.DisksOf(all)
	}
	for i, v := range volumes {
		if _, record := v.HasTagOf(model.TagRecord); !record {
			d := disks.Of(v)
			listing[i].Disk = api.DiskIdentity{ID: d.ID, Owner: d.Owner, Assigned: d.Owner != "", Label: d.Label}
		}
	}
	return nil
}

// addWriters names the guests that write to a volume. A single one owns it, unless it is assigned.
func addWriters(v *api.Volume, uses []api.VolumeUse) {
	var owner string
	for _, u := range uses {
		if u.Part == api.PartDisk && u.Role == string(model.RoleWritable) {
			v.Writers = api.SortedSet(append(v.Writers, u.Guest))
			owner = u.UUID
		}
	}
	if len(v.Writers) == 1 && !v.Disk.Assigned {
		v.Disk.Owner = owner
	}
}
