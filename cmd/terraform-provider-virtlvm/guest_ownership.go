package main

import (
	"context"
	"regexp"
	"slices"

	"github.com/hashicorp/terraform-plugin-framework/types"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// managedDrives returns the data disks that are volumes.
func (o observed) managedDrives() []api.GuestDrive {
	return slices.DeleteFunc(o.dataDrives(), func(d api.GuestDrive) bool { return lvName(d.Source) == d.Source })
}

// origin returns the name of the LV below a disk's snapshots.
func (c *cluster) origin(ctx context.Context, o observed, d api.GuestDrive) (string, error) {
	isLayer := func(v api.Volume) bool { return slices.Contains(v.Tags, model.TagLayer+o.UUID) }
	name := d.Source
	v, err := askAbout(ctx, c, name, host.Volume)
	for err == nil && isLayer(v) && lvName(v.Backing) != v.Backing {
		if v, err = askAbout(ctx, c, v.Backing, host.Volume); isLayer(v) && !v.Template {
			name = v.Name
		}
	}
	if isAnswer(err) { // a missing volume has no snapshots
		err = nil
	}
	return lvName(name), err
}

// importDisks makes the volumes of a guest its own, and labels them with their targets.
func (c *cluster) importDisks(ctx context.Context, o observed, m *guest) error {
	all := map[string]disk{}
	m.DiskTarget, m.DiskLV = o.systemTarget(), types.StringValue("")
	for _, d := range o.managedDrives() {
		lv, err := c.origin(ctx, o, d)
		switch {
		case err != nil:
			return err
		case d.Target == m.DiskTarget.ValueString():
			m.DiskLV = types.StringValue(lv)
		case d.Size > 0:
			all[d.Target] = disk{Size: types.StringValue("1M"), Target: types.StringValue(d.Target), LV: types.StringValue(lv)}
		}
	}
	m.Disks = mapOfDisks(all)
	return nil
}

// restoredSuffix ends the name of a volume that backup.restore has created.
var restoredSuffix = regexp.MustCompile(`-r[0-9a-f]{6}$`)

// restored reports whether a restore of the guest has created an LV for the disk with a target.
func (o observed) restored(lv, target string) bool {
	suffix := restoredSuffix.FindString(lv)
	return suffix != "" && lv == o.Name+"-"+target+suffix
}

// foreignDrives returns the volumes that do not belong to the guest, including one that has taken the target of its own disk.
func (u *updater) foreignDrives(ctx context.Context) (foreign []api.GuestDrive, _ error) {
	began := map[string]string{u.reached.DiskTarget.ValueString(): u.reached.DiskLV.ValueString()}
	if u.reached.DiskLV.IsNull() { // its creation was interrupted
		began[u.systemTarget().ValueString()] = lvName(u.drive(u.systemTarget()).Source)
	}
	disks, _ := disksOf(u.reached.Disks)
	for _, d := range disks {
		if d.owned() {
			began[d.Target.ValueString()] = d.LV.ValueString()
		}
	}
	for _, d := range u.managedDrives() {
		if own, declared := began[d.Target]; declared {
			lv, err := u.origin(ctx, u.observed, d)
			if err != nil {
				return nil, err
			}
			if lv == own || u.restored(lv, d.Target) {
				continue
			}
			api.Warn(ctx, api.WarnLeftover, "", "volume %s is kept, because disk %s of guest %s began as %q", lv, d.Target, u.Name, own)
		}
		foreign = append(foreign, d)
	}
	return foreign, nil
}
