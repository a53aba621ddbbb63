package guestsync

import (
	"context"
	"fmt"
	"path/filepath"

	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/base/model"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
)

// LocalDisk describes a disk of a guest whose data is known to exist on one host only, or returns "". CD-ROMs are left
// to placement, which checks that the image is there.
func (r *Registry) LocalDisk(dom *domain.Domain) string {
	for _, disk := range dom.Disks {
		if !disk.Drive() || disk.Device == "cdrom" {
			continue
		}
		for _, im := range disk.Images() {
			source, _ := r.Resolver.Locate(im.Source)  //nolint:errcheck // placement finds a missing pool
			ref, isLV, _ := r.Resolver.Resolve(source) //nolint:errcheck // placement reports an unresolved source

			lun := gueststate.Within(source.Path, "/dev/disk") || gueststate.Within(source.Path, "/dev/mapper") // it may be shared
			switch {
			case isLV && (ref.VG == "" || r.engine.Scope.IsManaged(ref.VG)), source.Path == "", lun && !isLV:
			case backupdir.IDOf(source.Path) != "": // a backup is the same on every host that has it
			case isLV, gueststate.Within(source.Path, "/dev"), gueststate.Local(filepath.Dir(r.Resolver.Root + source.Path)):
				return fmt.Sprintf("disk %s is on local storage (%s)", disk.Target, source.Path)
			}
		}
	}
	return ""
}

// LastHolder returns the other host that last locked a volume, or "".
func (r *Registry) LastHolder(ctx context.Context, v model.Volume) (string, error) {
	host, err := r.engine.Cluster.LastHolder(ctx, v)
	if err != nil || host == r.engine.Host {
		return "", err
	}
	return host, nil
}
