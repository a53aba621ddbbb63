package guestsync

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"

	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/foreign"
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
		for _, image := range disk.Images() {
			source, _ := r.Resolver.Locate(image.Source) //nolint:errcheck // placement finds a missing pool
			if r.isLocalSource(source) {
				return fmt.Sprintf("disk %s is on local storage (%s)", disk.Target, source.Path)
			}
		}
	}
	return ""
}

// isLocalSource reports whether the data of an image is known to exist on one host only.
func (r *Registry) isLocalSource(source domain.Source) bool {
	ref, isLV, _ := r.Resolver.Resolve(source) //nolint:errcheck // placement reports an unresolved source
	if isLV {
		mayBeManaged := ref.VG == "" || r.engine.Scope.IsManaged(ref.VG)
		if mayBeManaged {
			return false
		}
	}

	isLUN := gueststate.Within(source.Path, "/dev/disk") || gueststate.Within(source.Path, "/dev/mapper")
	switch {
	case source.Path == "":
		return false
	case isLUN && !isLV: // it may be shared
		return false
	case backupdir.IDOf(source.Path) != "": // a backup is the same on every host that has it
		return false
	case isImportSource(source.Path, r.engine.Catalog.CachedTagged(model.TagRestoring)):
		// Placement and the start compare it with what was imported.
		return false
	case isLV, gueststate.Within(source.Path, "/dev"):
		return true
	}
	return gueststate.Local(filepath.Dir(r.Resolver.Root + source.Path))
}

// LastHolder returns the other host that last locked a volume, or "".
func (r *Registry) LastHolder(ctx context.Context, v model.Volume) (string, error) {
	host, err := r.engine.Cluster.LastHolder(ctx, v)
	if err != nil {
		return "", err
	}
	if host == r.engine.Host {
		return "", nil
	}
	return host, nil
}

// isImportSource reports whether a guest reads a file only until its import is complete.
func isImportSource(path string, restoring []model.Volume) bool {
	for _, v := range restoring {
		sources, _ := foreign.SourcesOf(v) //nolint:errcheck // the start reports an unreadable tag
		if slices.ContainsFunc(sources, func(s foreign.Source) bool { return s.Path == path }) {
			return true
		}
	}
	return false
}
