package move

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command/shared/copies"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/domain"
)

// selector returns the VG to which a volume is to move, or "" if the request does not select it.
type selector func(model.Volume) string

// relocationPlanner plans a relocation. An image moves if it is selected, or if its parent moves: a header cannot be
// changed while QEMU has it open.
type relocationPlanner struct {
	mover
	*relocation
	tree     *chain.Tree // the guest's snapshots
	selected selector
	// chains are the new ones of the disks whose backing images move, by target. Their tops are still the sources.
	chains map[string][]api.Image
}

// treeDigest identifies the state of the snapshots in a record.
func treeDigest(rec record.Record) string {
	return fmt.Sprintf("%.16x", sha256.Sum256(rec.Sections[record.Snapshots.Name]))
}

// newRelocationPlanner starts the plan for a guest. It also returns the volume of the guest's record, which is zero if
// there is none.
func (k mover) newRelocationPlanner(ctx context.Context, dom *domain.Domain) (*relocationPlanner, model.Volume, error) {
	rec, err := k.Records().Read(ctx, dom.UUID, "")
	if err != nil && !errors.Is(err, record.ErrNone) {
		return nil, model.Volume{}, err
	}
	tree, err := record.Snapshots.Read(rec)
	if err != nil {
		return nil, model.Volume{}, err
	}
	if err := managedlv.ForgetRemovedLayers(ctx, k.Engine, tree); err != nil {
		return nil, model.Volume{}, err
	}
	if tree.Pending != nil || len(tree.Garbage) > 0 {
		return nil, model.Volume{}, refuse.InUse("a snapshot command of guest %s is unfinished; wait for it, or run %s",
			dom.Name, api.Advise("virtlvm snapshot repair %s", dom.Name))
	}

	planner := &relocationPlanner{
		mover:      k,
		relocation: &relocation{Guest: dom.Name, UUID: dom.UUID, Tree: treeDigest(rec)},
		tree:       tree,
		chains:     map[string][]api.Image{},
	}
	return planner, rec.Volume, nil
}

// addGuest plans the backing images of some disks, and the other layers of the snapshots. all are the guest's disks.
func (p *relocationPlanner) addGuest(ctx context.Context, disks, all []guestDisk) error {
	for _, disk := range disks {
		if err := p.addBackingOf(ctx, disk); err != nil {
			return err
		}
	}

	for _, path := range slices.Sorted(maps.Keys(p.tree.Layers)) {
		layer := p.tree.Layers[path]
		isWritableDisk := slices.ContainsFunc(all, func(disk guestDisk) bool {
			return disk.name == layer.Volume && disk.Role == model.RoleWritable
		})
		if layer.Foreign || isWritableDisk {
			continue
		}
		if err := p.addLayer(ctx, layer); err != nil {
			return err
		}
	}
	return nil
}

// addBackingOf plans the backing images of a disk. It records the disk's new chain if any of them moves, or if the
// header of a volume names its backing image by another path than the chain does.
func (p *relocationPlanner) addBackingOf(ctx context.Context, disk guestDisk) error {
	layers, err := p.Engine.Chain(ctx, disk.Disk)
	if err != nil {
		return refuse.BadRequest("cannot read the backing chain of disk %s: %v", disk.Target, err)
	}
	if err := p.checkTree(disk, layers); err != nil {
		return err
	}
	backing, moved, err := p.addChain(ctx, layers[1:])
	if err != nil {
		return err
	}

	top := layers[0]
	headerDiffers := len(backing) > 0 && top.Header.Backing != backing[0].Path && !disk.inFile()
	if moved || headerDiffers {
		p.chains[disk.Target] = append([]api.Image{top.Image}, backing...)
	}
	return nil
}

// checkTree refuses a disk that virsh has changed in a way that the snapshots do not reflect yet.
func (p *relocationPlanner) checkTree(disk guestDisk, layers []storage.Layer) error {
	hasSnapshots := slices.ContainsFunc(layers, func(layer storage.Layer) bool { return p.tree.Root(managedlv.Device(layer.Volume)) != "" })
	if !hasSnapshots {
		return nil
	}

	top := managedlv.Device(disk.name)
	sameTop := p.tree.Active[disk.Target] == top
	sameChain := slices.EqualFunc(p.tree.Chain(top), layers, func(recorded chain.Layer, actual storage.Layer) bool {
		return recorded.Volume == actual.Volume
	})
	if !sameTop || !sameChain {
		return refuse.InUse("disk %s of guest %s differs from its recorded snapshots; run %s first",
			disk.Target, p.Guest, api.Advise("virtlvm snapshot repair %s", p.Guest))
	}
	return nil
}

// addLayer plans a layer of the snapshots, with the images below it.
func (p *relocationPlanner) addLayer(ctx context.Context, layer chain.Layer) error {
	var layers []storage.Layer
	for _, below := range p.tree.Chain(layer.Path) {
		layers = append(layers, storage.Layer{Image: below.Image, Volume: below.Volume})
	}
	_, _, err := p.addChain(ctx, layers)
	if !inventory.IsGone(err) {
		return err
	}

	for _, snapshot := range p.tree.Snapshots {
		readsLayer := func(top string) bool { return p.tree.Reads(top, layer.Path) }
		if slices.ContainsFunc(slices.Collect(maps.Values(snapshot.Disks)), readsLayer) {
			return refuse.InUse("snapshot %q of guest %s has lost a layer: %v; run %s first",
				snapshot.Name, p.Guest, err, api.Advise("virtlvm snapshot delete %s %s", p.Guest, snapshot.Name))
		}
	}
	return err
}

// addChain plans a chain of images, which is given top first. It returns the chain as it will be, and whether any of its
// images moves.
func (p *relocationPlanner) addChain(ctx context.Context, layers []storage.Layer) (newChain []api.Image, moved bool, err error) {
	// Go from the bottom up, because once an image moves, all images above it must.
	var backingPath string
	for _, layer := range slices.Backward(layers) {
		volume, managed, err := p.GuestDisks().VolumeOf(ctx, &domain.Domain{Name: p.Guest}, domain.Disk{Source: domain.Source{Path: layer.Path}})
		if err != nil {
			return nil, false, err
		}
		if moved && !managed {
			return nil, false, refuse.Unsupported("%s is not a managed volume, so its backing image cannot move; flatten the disk first", layer.Path)
		}

		isSelected := managed && p.selected(volume) != ""
		if moved || isSelected {
			if err := (storage.Volume{Volume: volume, Image: layer}).Check(storage.Copy); err != nil {
				return nil, false, err
			}
			img := p.newImage(volume, layer.Format, backingPath)
			if err := p.addImage(ctx, img, volume); err != nil {
				return nil, false, err
			}
			layer.Path = managedlv.Device(img.Dest)
			moved = true
		}

		newChain = slices.Insert(newChain, 0, layer.Image)
		backingPath = layer.Path
	}
	return newChain, moved, nil
}

// newImage describes the copy of a volume. A volume that is not selected is copied within its VG.
func (p *relocationPlanner) newImage(volume model.Volume, format, backingPath string) image {
	return image{
		Volume:  volume.Name(),
		ID:      volume.ID,
		Dest:    volume.CopyName(cmp.Or(p.selected(volume), volume.VG)),
		Size:    volume.Size,
		Format:  format,
		Role:    model.RoleBacking,
		Backing: backingPath,
		Root:    p.tree.Root(managedlv.Device(volume.Name())),
	}
}

// addImage checks an image and its destination, and adds it to the plan unless it is already there.
func (p *relocationPlanner) addImage(ctx context.Context, img image, volume model.Volume) error {
	if slices.ContainsFunc(p.Images, func(other image) bool { return other.ID == img.ID }) {
		return nil
	}

	vg := managedlv.VGOf(img.Dest)
	extent, _, err := p.Engine.ExtentSize(ctx, vg)
	if err != nil {
		return err
	}
	if err := managedlv.CheckComplete(volume); err != nil {
		return err
	}
	if err := managedlv.CheckPlain(volume); err != nil {
		return err
	}
	if img.Format == storage.Raw && volume.Size%extent != 0 {
		return refuse.BadRequest("the size of %s is not a multiple of the extent size of %s, so the move would change it; extend it first",
			volume.Name(), vg)
	}

	img.Copied, err = p.hasCopy(ctx, volume, img.Dest)
	if err != nil {
		return err
	}
	p.Images = append(p.Images, img)
	return nil
}

// hasCopy reports whether a complete copy of a volume exists under a name. It refuses any other volume with that name.
func (p *relocationPlanner) hasCopy(ctx context.Context, original model.Volume, name string) (bool, error) {
	existing, err := p.Engine.Lookup(ctx, name)
	if err != nil {
		return false, ignoreNotFound(err)
	}
	if !existing.CopyOf(original) || managedlv.CheckComplete(existing) != nil {
		return false, fmt.Errorf("cannot move %s: %w", original.Name(), copies.Taken(existing, "specify another volume group"))
	}
	return true, nil
}

// newDisk starts the plan of a disk. p is nil for a move without a relocation.
func (p *relocationPlanner) newDisk(from guestDisk, toFormat string) moveDisk {
	disk := moveDisk{Volume: from.name, SourceID: from.volume.ID, Size: from.volume.Size, ToFormat: toFormat}
	if p != nil {
		disk.Chain = p.chains[from.Target]
		disk.Root = p.tree.Root(managedlv.Device(from.name))
	}
	return disk
}
