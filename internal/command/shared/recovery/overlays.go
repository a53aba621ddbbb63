package recovery

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/definition"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain"
)

// followOverlay completes a snapshot by virsh that a failed host has announced for a disk on volume v. Once libvirt has
// formatted the overlay, that has all writes whether or not the guest has switched to it.
func followOverlay(ctx context.Context, d deps.Deps, dom *domain.Domain, disk domain.Disk, v model.Volume) (found bool, _ error) {
	var candidates [][]api.Image
	for _, s := range v.Switches() {
		if s.Guest != dom.UUID || s.From != "" || !s.Overlay || disk.Role != model.RoleWritable {
			return false, nil
		}
		if chain := chainAbove(ctx, d, disk, v, s.To); chain != nil {
			candidates = append(candidates, chain)
		}
	}
	if len(candidates) != 1 {
		return false, nil // the hook refuses a start that is in doubt
	}
	if err := d.Engine.Free(ctx, activation.Owner{}, v, model.RoleWritable); err != nil {
		return false, err
	}
	change := definition.Switch(definition.Layers{Disks: map[string][]api.Image{disk.Target: candidates[0]}})
	if err := d.Editor().Edit(ctx, definition.NoCommand, definition.Guest{Name: dom.Name, UUID: dom.UUID}, change); err != nil {
		return true, err
	}
	api.Warn(ctx, api.WarnRecovered, "", "disk %s continues on %s, the overlay of an interrupted snapshot", disk.Target, candidates[0][0].Path)
	return true, nil
}

// chainAbove returns the chain of a disk on v with an overlay on top, or nil unless the overlay's header is known to name v.
// The secret of an encrypted overlay is unknown.
func chainAbove(ctx context.Context, d deps.Deps, disk domain.Disk, v model.Volume, overlay model.ImageName) []api.Image {
	top := domain.Source{Path: managedlv.Device(overlay.String()), Format: storage.Qcow2}
	above, err := d.Engine.Chain(ctx, domain.Disk{Source: top})
	if err != nil || len(above) < 2 || above[1].Volume != v.Name() || above[0].Encrypted() {
		return nil
	}
	below, err := d.Engine.Chain(ctx, disk)
	if err != nil {
		return nil
	}
	var images []api.Image
	for _, l := range slices.Concat([]storage.Layer{above[0]}, below) {
		if l.Path == "" || l.Sliced || l.DataFile != "" { // a Change cannot describe it
			return nil
		}
		images = append(images, l.Image)
	}
	return images
}
