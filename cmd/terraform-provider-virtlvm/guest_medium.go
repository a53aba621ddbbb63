package main

import (
	"context"
	"path/filepath"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// changesMedium reports whether cdrom asks for another medium, or for none. A volume counts as the same in another VG.
func changesMedium(prior, next guest) bool {
	isSame := known(prior.CDROM) && lvName(prior.CDROM.ValueString()) == lvName(next.CDROM.ValueString())
	return known(next.CDROM) && !isSame
}

// cdDrive returns the drive of cdrom, which is the first other than that of the seed, or the zero value.
func (o observed) cdDrive() api.GuestDrive {
	drives := slices.DeleteFunc(slices.Clone(o.drives), func(d api.GuestDrive) bool { return d.Device != "cdrom" || d.Seed })
	if len(drives) == 0 {
		return api.GuestDrive{}
	}
	return slices.MinFunc(drives, func(a, b api.GuestDrive) int { return strings.Compare(a.Target, b.Target) })
}

// mediumChange returns the command that gives the guest a file, a volume or, for "", no medium. If it has that already, kind is empty.
func (o observed) mediumChange(source string) (kind string, args any) {
	drive := o.cdDrive()
	switch {
	case filepath.IsAbs(source):
		return api.KindGuestInsert, api.InsertArgs{Guest: o.Name, File: source, Target: drive.Target}
	case source == drive.Source:
		return "", nil
	case source == "":
		return api.KindGuestDetach, api.DetachArgs{Guest: o.Name, Disk: drive.Target}
	}
	return api.KindGuestAttach, api.AttachArgs{Guest: o.Name, Volume: source, Target: drive.Target, CDROM: true}
}

// probeMedium has the daemon check a change of cdrom.
func (c *cluster) probeMedium(ctx context.Context, prior, next guest) error {
	if !changesMedium(prior, next) {
		return nil
	}
	source, err := c.trialSource(ctx, next.CDROM.ValueString(), false)
	if err != nil || source == "" {
		return err
	}
	o, err := c.observe(ctx, prior.ID.ValueString())
	if err != nil {
		return err
	}
	kind, args := o.mediumChange(source)
	if kind == "" {
		return nil
	}
	return c.probe(ctx, kind, args)
}

func (u *updater) changeMedium(ctx context.Context) error {
	if !changesMedium(*u.reached, u.next) {
		return nil
	}
	source, err := u.resolve(ctx, u.next.CDROM.ValueString())
	if err != nil {
		return err
	}
	previous := u.cdDrive().Source
	kind, args := u.mediumChange(source)
	if kind == "" {
		return nil
	}
	if err := u.do(ctx, kind, args); err != nil {
		return err
	}

	wasCopied := filepath.IsAbs(u.reached.CDROM.ValueString())
	u.reached.CDROM = u.next.CDROM // so that a later failure does not cause another copy
	if !wasCopied {
		return nil
	}
	if err := u.deleteCopy(ctx, previous); err != nil {
		warn(ctx, "the previous medium %s is kept until guest %s is deleted: %v", previous, u.Name, err)
	}
	return nil
}

// deleteCopy deletes a volume if it is the copy of a file that was made for this guest. The daemon refuses one that a snapshot needs.
func (u *updater) deleteCopy(ctx context.Context, name string) error {
	all, err := u.volumes()
	if err != nil {
		return err
	}
	return u.deleteVolumes(ctx, all.where(func(v api.Volume) bool {
		return v.Name == name && hasTag(v, model.TagMedium) && hasTag(v, model.TagGuest+u.UUID)
	}))
}
