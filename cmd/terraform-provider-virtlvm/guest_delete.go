package main

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

func errProtected(name string) error {
	return fmt.Errorf("guest %s is protected against deletion; apply protect = false first", name)
}

// deletion returns the request that deletes a guest with the disks that the state has created or imported, and with no others.
func (o observed) deletion(m guest) (a api.GuestDeleteArgs, all catalog, err error) {
	if o.settings.Protected {
		return a, nil, errProtected(o.Name)
	}
	if err := o.identifyDisks(&m); err != nil {
		return a, nil, err
	}
	if all, err = o.volumes(); err != nil {
		return a, nil, err
	}
	// A label proves that the provider has created the disk for this guest, even if it was interrupted before it could store that.
	ids := all.ids(func(v api.Volume) bool { return v.Disk.Owner == o.UUID && v.Disk.Label != "" })
	ids = append(ids, m.DiskID.ValueString())
	for _, d := range o.drives {
		if d.Seed {
			ids = append(ids, d.Disk.ID)
		}
	}
	for _, d := range disksOf(m.Disks) {
		if d.owned() {
			ids = append(ids, d.ID.ValueString())
		} else {
			ids = without(ids, []string{d.ID.ValueString()})
		}
	}
	ids = slices.DeleteFunc(api.SortedSet(ids), func(id string) bool { return !o.owns(all.disk(id).newest().Disk) })
	return api.GuestDeleteArgs{Guest: o.Name, Disks: ids, KeepVolumes: len(ids) == 0}, all, nil
}

func (guests) planDelete(ctx context.Context, c *cluster, prior guest) error {
	o, err := c.observe(ctx, prior.ID.ValueString())
	if err != nil {
		return unlessGone(err)
	}
	a, all, err := o.deletion(prior)
	if err != nil {
		return err
	}
	var data []string
	for _, id := range a.Disks {
		if err := c.claimFate(all.disk(id).newest(), diskDeleted); err != nil {
			return err
		}
		isSeed := slices.ContainsFunc(o.drives, func(d api.GuestDrive) bool { return d.Seed && d.Disk.ID == id })
		if id != o.driveOf(prior.DiskID).Disk.ID && !isSeed {
			data = append(data, all.disk(id).newest().Name)
		}
	}
	if len(data) > 0 {
		warn(ctx, "guest %s will be deleted with its data disks %s", o.Name, strings.Join(api.SortedSet(data), ", "))
	}
	return c.probe(ctx, api.KindGuestDelete, a)
}

func (guests) delete(ctx context.Context, c *cluster, m guest) error {
	released := c.beginRelease()
	defer released()
	u := &updater{cluster: c, reached: &m}
	if err := u.refresh(ctx); err != nil {
		return err
	}
	a, all, err := u.deletion(m)
	if err != nil {
		return err
	}
	stays := func(d api.DiskIdentity) bool { return !slices.Contains(a.Disks, d.ID) }
	if u.running() { // the file systems on the kept disks need a shutdown
		keepsData := slices.ContainsFunc(u.dataDrives(), func(d api.GuestDrive) bool { return stays(d.Disk) })
		if err := u.do(ctx, api.KindGuestStop, api.StopArgs{Guest: u.Name, Force: !keepsData}); err != nil {
			return err
		}
	}
	if all.has(func(v api.Volume) bool { return hasTag(v, model.TagLayer+u.UUID) && stays(v.Disk) }) {
		if err := u.mergeSnapshots(ctx); err != nil {
			return err
		}
	}
	a.Guest = u.Name
	command, err := c.submit(ctx, api.KindGuestDelete, u.Name, a)
	if err != nil {
		return err
	}
	warnKept(ctx, command, all)
	return nil
}

// warnKept names the volumes that a deletion has left, except for those that are meant to outlive a guest.
func warnKept(ctx context.Context, deletion api.Command, all catalog) {
	var result api.GuestDeleteResult
	if err := json.Unmarshal(deletion.Answer, &result); err != nil {
		warn(ctx, "%s", deletion.Outcome)
	}
	for _, kept := range result.Kept {
		if all.has(func(v api.Volume) bool {
			return v.Name == kept.Volume && !v.Template && v.Disk.Owner != model.DiskIndependent
		}) {
			warn(ctx, "volume %s is kept, because %s", kept.Volume, kept.Reason)
		}
	}
}

// mergeSnapshots brings the newest data of each disk back into its own volume. The oldest goes first, so that a disk which exists
// only in snapshots keeps the data of the latest.
func (u *updater) mergeSnapshots(ctx context.Context) error {
	all, err := askAbout(ctx, u.cluster, u.Name, host.Snapshots)
	if err != nil {
		return err
	}
	for _, s := range all {
		if err := u.do(ctx, api.KindSnapshotDelete, api.GuestSnapshotArgs{Guest: u.Name, Name: s.Name}); err != nil {
			return err
		}
	}
	return nil
}
