package gate

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/libvirt/domain"
)

// imageTimeout bounds the wait for the verdict on a new image.
const imageTimeout = api.DefaultHookDeadlineSeconds * time.Second

// isNew reports whether an image is not one that the guest already writes.
func (g *Gate) isNew(live *domain.Domain, image Image) bool {
	if image.Path == "" {
		return false
	}
	return !slices.ContainsFunc(live.Disks, func(disk domain.Disk) bool {
		return disk.Drive() && disk.Role != model.RoleReadOnly && g.hasPath(disk.Source, image.Path)
	})
}

// hasPath reports whether the lock driver names a source by a path.
func (g *Gate) hasPath(source domain.Source, path string) bool {
	if source.Pool == "" {
		return source.Path == path
	}
	located, err := g.Resolver.Locate(source)
	if err != nil { // the pool has been undefined under the guest
		return filepath.Base(path) == source.Volume
	}
	if located.Path != "" {
		return filepath.Clean(located.Path) == filepath.Clean(path)
	}
	// Only libvirt knows the device of a volume in a SCSI pool, but it is no logical volume.
	_, isLV, err := g.Resolver.Resolve(domain.Source{Path: path})
	return err == nil && !isLV && strings.HasPrefix(path, "/dev/")
}

// admitImage has virtlvmd hold and record a new image, unless no managed volume is involved.
func (g *Gate) admitImage(ctx context.Context, guest Guest, live *domain.Domain, image Image) error {
	unmanaged, err := g.Store.unmanaged()
	if err != nil {
		g.Log.Warn("every volume group counts as managed", "err", err)
	}
	sources := []domain.Source{{Path: image.Path}}
	for _, disk := range live.Disks {
		for _, im := range disk.Images() {
			sources = append(sources, im.Source)
		}
	}
	if !slices.ContainsFunc(sources, func(s domain.Source) bool { return g.mayBeManaged(s, unmanaged) }) {
		return nil
	}
	call := api.HookCall{Op: api.OpImage, SubOp: "-", Guest: guest.Name, UUID: guest.UUID, Extra: image.Path}
	if image.Shared {
		call.SubOp = api.SubOpShared
	}
	if image.Bitmap {
		call.SubOp = api.SubOpBitmap
	}
	if image.Commit && !image.Shared {
		call.SubOp = api.SubOpCommit
	}
	ctx, cancel := context.WithTimeout(ctx, imageTimeout)
	defer cancel()
	verdict, err := g.Ask(ctx, call)
	if err != nil {
		return fmt.Errorf("guest %s cannot write to %s until virtlvmd has recorded it: %w", guest.Name, image.Path, err)
	}
	if !verdict.Allow {
		return errors.New(verdict.Message)
	}
	return nil
}

func (g *Gate) mayBeManaged(source domain.Source, unmanaged map[string]string) bool {
	ref, isLV, err := g.Resolver.Resolve(source)
	if err != nil {
		ref, isLV = domain.Candidate(err)
	}
	if !isLV {
		return false
	}
	for name, uuid := range unmanaged {
		if ref.VG == name || strings.HasPrefix(ref.DMUUID, model.VolumeID{VG: uuid}.DMUUID()) {
			return false
		}
	}
	return true
}
