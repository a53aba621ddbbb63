package main

import (
	"context"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/types"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// removedLabel is that of a disk which has left the configuration, but cannot be deleted yet. No configuration can have it.
const removedLabel = "-removed"

// owns reports whether a disk of the state still belongs to the guest.
func (o observed) owns(d api.DiskIdentity) bool {
	return d.ID != "" && (!d.Assigned || d.Owner == o.UUID)
}

// labelOf returns the key in disks that is stored with one of the guest's own disks, or "".
func (o observed) labelOf(d api.DiskIdentity) string {
	if !d.Assigned || d.Owner != o.UUID || strings.HasPrefix(d.Label, "-") || strings.Contains(d.Label, "/") {
		return ""
	}
	return d.Label
}

// importDisks takes the disks that belong to a guest into the state. One without a label is named after its target.
func (o observed) importDisks(m *guest) error {
	volumes, err := o.volumes()
	if err != nil {
		return err
	}
	system := o.drive(o.systemTarget())
	all := map[string]disk{}
	add := func(label string, v api.Volume) {
		for known(all[label].ID) {
			label += "+"
		}
		all[label] = disk{ID: types.StringValue(v.Disk.ID), LV: types.StringValue(lvName(v.Name)), Size: sizeText(types.String{}, sizeOf(v), 0)}
	}
	for _, id := range volumes.ids(func(v api.Volume) bool { return v.Disk.Owner == o.UUID && v.Disk.ID != system.Disk.ID }) {
		if v := volumes.disk(id).newest(); o.labelOf(v.Disk) != "" {
			add(v.Disk.Label, v)
		}
	}
	for _, d := range o.dataDrives() {
		unlabelled := o.labelOf(d.Disk) == "" && d.Disk.Label != removedLabel
		if d.Disk.Owner == o.UUID && unlabelled && !d.Shared && d.Target != system.Target {
			add(d.Target, api.Volume{Name: d.Source, Size: max(d.Size, mebibyte), Disk: d.Disk})
		}
	}
	m.Disks = mapOfDisks(all)
	return nil
}

// identifyDisks adds the IDs that the state lacks: after a creation or import, and in that of release 0.3.0.
func (o observed) identifyDisks(m *guest) (err error) {
	if !known(m.DiskLV) {
		system := o.drive(o.systemTarget())
		m.DiskTarget = o.systemTarget()
		m.DiskLV = types.StringValue(lvName(system.Source))
		m.DiskID = text(types.StringNull(), system.Disk.ID)
	}
	if m.DiskID, err = o.identify(disk{ID: m.DiskID, Target: m.DiskTarget, LV: m.DiskLV}); err != nil {
		return err
	}
	all := disksOf(m.Disks)
	for label, d := range all {
		if d.ID, err = o.identify(d); err != nil {
			return err
		}
		all[label] = d
	}
	m.Disks = mapOfDisks(all)
	return nil
}

// identify returns the ID of a disk, or null. Release 0.3.0 has stored only its target and the name of its first volume.
func (o observed) identify(d disk) (types.String, error) {
	if known(d.ID) {
		return d.ID, nil
	}
	all, err := o.volumes()
	if err != nil {
		return d.ID, err
	}
	restored := regexp.MustCompile("^" + regexp.QuoteMeta(o.Name+"-"+d.Target.ValueString()) + "-r[0-9a-f]{6}$")
	continues := func(v api.Volume) bool {
		return lvName(v.Name) == d.LV.ValueString() || lvName(v.Disk.Label) == d.LV.ValueString() || restored.MatchString(lvName(v.Name))
	}
	detached := all.ids(func(v api.Volume) bool {
		formerDisk := hasTag(v, model.TagGuest+o.UUID) && o.driveOf(types.StringValue(v.Disk.ID)).Target == ""
		return formerDisk && isCurrent(v) && !v.Template && o.owns(v.Disk) && lvName(v.Name) == d.LV.ValueString()
	})
	for _, drive := range slices.Insert(o.dataDrives(), 0, o.drive(d.Target)) {
		if d.LV.ValueString() == "" || !all.disk(drive.Disk.ID).has(continues) {
			continue
		}
		if len(detached) > 0 { // the name fits both
			return types.StringNull(), nil
		}
		return types.StringValue(drive.Disk.ID), nil
	}
	if len(detached) == 1 && o.drive(d.Target).Target == "" {
		return types.StringValue(detached[0]), nil
	}
	return types.StringNull(), nil
}

// readDisks follows the disks of the state by their IDs. A detached one stays in it without a target.
func (c *cluster) readDisks(ctx context.Context, o observed, m *guest) error {
	if system := o.driveOf(m.DiskID); system.Target != "" {
		m.DiskTarget = types.StringValue(system.Target)
	} else if known(m.DiskID) {
		warn(ctx, "guest %s no longer has its system disk %s; attach it, or import the guest again", o.Name, m.DiskLV.ValueString())
	}
	m.DiskSize = sizeText(m.DiskSize, o.drive(m.DiskTarget).Size, extentSize)
	all := disksOf(m.Disks)
	for _, label := range slices.Sorted(maps.Keys(all)) {
		d := all[label]
		delete(all, label)
		now := o.driveOf(d.ID)
		if now.Target == "" {
			exists, err := c.readDetached(ctx, o, label, &d)
			if err != nil {
				return err
			}
			if exists {
				all[label] = d
			}
			continue
		}
		d.Target = types.StringValue(now.Target)
		if d.owned() {
			d.Size = sizeText(d.Size, now.Size, extentSize)
		}
		all[label] = d
	}
	m.Disks = mapOfDisks(o.relabel(all))
	return nil
}

// relabel follows 'volume assign --label' for all disks at once, since they can swap. It changes none if two would have one label.
func (o observed) relabel(all map[string]disk) map[string]disk {
	next := map[string]disk{}
	for label, d := range all {
		if stored := o.labelOf(o.driveOf(d.ID).Disk); d.owned() && stored != "" {
			label = stored
		}
		next[label] = d
	}
	if len(next) < len(all) {
		return all
	}
	return next
}

// readDetached refreshes a disk that the guest does not have. It keeps its target if another tool has put a copy or an overlay
// there, which the provider neither changes nor deletes.
func (c *cluster) readDetached(ctx context.Context, o observed, label string, d *disk) (exists bool, _ error) {
	all, err := o.volumes()
	if err != nil {
		return false, err
	}
	volumes := all.disk(d.ID.ValueString())
	other := o.drive(d.Target)
	succeeded := other.Target != "" && !other.Disk.Assigned
	if succeeded && volumes.has(isCurrent) {
		v, err := askAbout(ctx, c, volumes.newest().Name, host.Volume)
		if err != nil {
			return false, err
		}
		succeeded = len(v.UsedBy) > 0 && len(v.Writers) == 0 // it is a backing image
	}
	if succeeded {
		warn(ctx, "%s has taken the place of disk %q of guest %s; to manage it, import the guest again", other.Source, label, o.Name)
		return true, nil
	}
	d.Target = types.StringNull()
	return volumes.has(isValid), nil
}
