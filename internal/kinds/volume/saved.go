package volume

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/kinds/kit"
	"virtlvm/internal/model"
	"virtlvm/internal/storage"
)

// A saved guest resumes only if no other host has locked its disks since. Commands that keep the content of a volume
// therefore run on the host that has the managed-save image.

// holderOrSaver returns the host that holds a volume, or else the one on which a guest that writes it is saved.
func holderOrSaver(ctx context.Context, d kit.Deps, name string) string {
	if host := d.HolderOf(ctx, name); host != "" {
		return host
	}
	v, err := d.Engine.Lookup(ctx, name)
	if err != nil {
		return "" // Plan reports it
	}
	use, _ := savedElsewhere(d.Engine.Describe(ctx, v, ""), d.Host)
	return use.Host
}

func savedElsewhere(v storage.Volume, here string) (api.VolumeUse, bool) {
	for _, u := range v.Uses {
		if u.Saved && u.Host != here && u.Part == api.PartDisk && u.Role == string(model.RoleWritable) {
			return u, true
		}
	}
	return api.VolumeUse{}, false
}

// checkLockable refuses a volume that this host cannot lock without invalidating a managed-save image.
func checkLockable(v storage.Volume, here string) error {
	if u, saved := savedElsewhere(v, here); saved {
		return kit.InUse("%s is a disk of guest %s, which has a managed-save image on %s and could not resume after %s had locked the volume; run the command on %[3]s", v.Name(), u.Guest, u.Host, here)
	}
	return nil
}
