package kit

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/model"
	"virtlvm/internal/storage"
)

// savedUse returns the use by a guest that writes a volume and has a managed-save image.
func savedUse(v storage.Volume) (api.VolumeUse, bool) {
	i := slices.IndexFunc(v.Uses, func(u api.VolumeUse) bool {
		return u.Saved && u.Part == api.PartDisk && u.Role == string(model.RoleWritable)
	})
	if i < 0 {
		return api.VolumeUse{}, false
	}
	return v.Uses[i], true
}

// CheckNotSavedElsewhere refuses to lock a volume whose guest is saved on another host. Even a reader would replace that
// host as the last holder of the lock, after which the guest is not allowed to resume.
func (d Deps) CheckNotSavedElsewhere(v storage.Volume) error {
	if u, saved := savedUse(v); saved && u.Host != d.Host {
		return InUse("%s is a disk of guest %s, which has a managed-save image on %s and could not resume after %s had locked the volume; run the command with --host %[3]s",
			v.Name(), u.Guest, u.Host, d.Host)
	}
	return nil
}

// ReaderOf returns the host on which a volume can be read: its holder, or the host on which its guest is saved. It
// returns "" if any host will do.
func (d Deps) ReaderOf(ctx context.Context, volume string) string {
	if host := d.HolderOf(ctx, volume); host != "" {
		return host
	}
	v, err := d.Engine.Lookup(ctx, volume)
	if err != nil {
		return "" // Plan reports it
	}
	use, _ := savedUse(d.Engine.Describe(ctx, v, ""))
	return use.Host
}
