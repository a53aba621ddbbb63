package storage

import (
	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// SavedUse returns the use by a guest that writes the volume and has a managed-save image.
func (v Volume) SavedUse() (api.VolumeUse, bool) {
	for _, u := range v.Uses {
		if u.Saved && u.Part == api.PartDisk && u.Role == string(model.RoleWritable) {
			return u, true
		}
	}
	return api.VolumeUse{}, false
}

// CheckLockable refuses to let a host lock the volume if its guest is saved on another host. Even a reader would replace
// that host as the last holder of the lock, after which the guest is not allowed to resume.
func (v Volume) CheckLockable(host string) error {
	u, saved := v.SavedUse()
	if saved && u.Host != host {
		return api.Errorf(api.KindInUse, "%s is a disk of guest %s, which has a managed-save image on %s and could not resume after %s had "+
			"locked the volume; use it with --host %s, or run %s",
			v.Name(), u.Guest, u.Host, host, u.Host, api.AdviseOn(u.Host, "virsh managedsave-remove %s", u.Guest))
	}
	if saved || v.Template() { // no guest can have written a template, so its clones need not search the records
		return nil
	}
	if u, saved = (Volume{Uses: v.records().Registered}).SavedUse(); saved {
		return api.Errorf(api.KindInUse, "%s is a disk of guest %s, which has a managed-save image according to its record, "+
			"and could not resume after %s had locked the volume; wait until its host responds, or run %s",
			v.Name(), u.Guest, host, api.Advise("virtlvm guest start %s --discard-saved", u.Guest))
	}
	return nil
}
