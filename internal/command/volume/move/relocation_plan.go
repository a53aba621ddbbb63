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
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
)

// relocationPlanner plans a relocation. An image moves if it is selected, or if its parent moves: a header cannot be changed
// while QEMU has it open.
type relocationPlanner struct {
	mover
	*relocation
	tree *chain.Tree
	// selected returns the VG to which a volume is to move, or "".
	selected func(model.Volume) string
	// chains are the new ones of the disks whose backing images move, by target. Their tops are still the sources.
	chains map[string][]api.Image
}

func treeDigest(r record.Record) string {
	return fmt.Sprintf("%.16x", sha256.Sum256(r.Sections[record.Snapshots.Name]))
}

// newRelocationPlanner starts the plan for a guest. It also returns the guest's record, which is zero if there is none.
func (k mover) newRelocationPlanner(ctx context.Context, dom *domain.Domain) (*relocationPlanner, model.Volume, error) {
	rec, err := k.Records().Read(ctx, dom.UUID, "")
	if err != nil && !errors.Is(err, record.ErrNone) {
		return nil, rec.Volume, err
	}
	s := &relocationPlanner{mover: k, relocation: &relocation{Guest: dom.Name, UUID: dom.UUID, Tree: treeDigest(rec)}, chains: map[string][]api.Image{}}
	if s.tree, err = record.Snapshots.Read(rec); err == nil && (s.tree.Pending != nil || len(s.tree.Garbage) > 0) {
		err = deps.InUse("a snapshot command of guest %s is unfinished; wait for it, or run 'virtlvm snapshot repair'", dom.Name)
	}
	return s, rec.Volume, err
}

// addGuest plans the backing images of some disks, and the other layers of the snapshots. all are the guest's disks.
func (s *relocationPlanner) addGuest(ctx context.Context, disks, all []guestDisk) error {
	for _, disk := range disks {
		layers, err := s.Engine.Chain(ctx, disk.Disk)
		if err != nil {
			return deps.BadRequest("cannot read the backing chain of disk %s: %v", disk.Target, err)
		}
		if err := s.checkTree(disk, layers); err != nil {
			return err
		}
		below, moved, err := s.addChain(ctx, layers[1:])
		if err != nil {
			return err
		}
		if moved || len(below) > 0 && layers[0].Header.Backing != below[0].Path && !disk.inFile() {
			s.chains[disk.Target] = append([]api.Image{layers[0].Image}, below...)
		}
	}
	for _, path := range slices.Sorted(maps.Keys(s.tree.Layers)) {
		layer := s.tree.Layers[path]
		if layer.Foreign || slices.ContainsFunc(all, func(disk guestDisk) bool { return disk.name == layer.Volume && disk.Role == model.RoleWritable }) {
			continue
		}
		if err := s.addLayer(ctx, layer); err != nil {
			return err
		}
	}
	return nil
}

// checkTree refuses a disk that virsh has changed in a way that the snapshots do not reflect yet.
func (s *relocationPlanner) checkTree(disk guestDisk, layers []storage.Layer) error {
	recorded := s.tree.Chain(deps.Device(disk.name))
	known := slices.ContainsFunc(layers, func(layer storage.Layer) bool { return s.tree.Root(deps.Device(layer.Volume)) != "" })
	if known && (s.tree.Active[disk.Target] != deps.Device(disk.name) || !slices.EqualFunc(recorded, layers, func(a chain.Layer, b storage.Layer) bool { return a.Volume == b.Volume })) {
		return deps.InUse("disk %s of guest %s differs from its recorded snapshots; run 'virtlvm snapshot repair' first", disk.Target, s.Guest)
	}
	return nil
}

func (s *relocationPlanner) addLayer(ctx context.Context, layer chain.Layer) error {
	var layers []storage.Layer
	for _, below := range s.tree.Chain(layer.Path) {
		layers = append(layers, storage.Layer{Image: below.Image, Volume: below.Volume})
	}
	_, _, err := s.addChain(ctx, layers)
	return err
}

// addChain plans a chain of images, and returns it as it will be.
func (s *relocationPlanner) addChain(ctx context.Context, layers []storage.Layer) (result []api.Image, moved bool, _ error) {
	var backing string
	for _, layer := range slices.Backward(layers) {
		volume, managed, err := s.VolumeOf(ctx, &domain.Domain{Name: s.Guest}, domain.Disk{Source: domain.Source{Path: layer.Path}})
		switch {
		case err != nil:
			return nil, false, err
		case !managed && moved:
			return nil, false, deps.Unsupported("%s is not a managed volume, so its backing image cannot move; flatten the disk first", layer.Path)
		case managed && (moved || s.selected(volume) != ""):
			img := image{
				Volume: volume.Name(), ID: volume.ID, Dest: volume.CopyName(cmp.Or(s.selected(volume), volume.VG)), Size: volume.Size, Format: layer.Format, Role: model.RoleBacking,
				Backing: backing, Root: s.tree.Root(deps.Device(volume.Name())),
			}
			if err := (storage.Volume{Volume: volume, Image: layer}).Check(storage.Copy); err != nil {
				return nil, false, err
			}
			if err := s.addImage(ctx, img, volume); err != nil {
				return nil, false, err
			}
			layer.Path, moved = deps.Device(img.Dest), true
		}
		result, backing = slices.Insert(result, 0, layer.Image), layer.Path
	}
	return result, moved, nil
}

func (s *relocationPlanner) addImage(ctx context.Context, img image, volume model.Volume) error {
	if slices.ContainsFunc(s.Images, func(other image) bool { return other.ID == img.ID }) {
		return nil
	}
	extent, _, err := s.Engine.ExtentSize(ctx, deps.VGOf(img.Dest))
	if err == nil {
		err = cmp.Or(deps.CheckComplete(volume), deps.CheckPlain(volume))
	}
	if err != nil {
		return err
	}
	if img.Format == deps.FormatRaw && volume.Size%extent != 0 {
		return deps.BadRequest("the size of %s is not a multiple of the extent size of %s, so the move would change it; extend it first", volume.Name(), deps.VGOf(img.Dest))
	}
	dst, err := s.Engine.Lookup(ctx, img.Dest)
	if img.Copied = dst.CopyOf(volume) && deps.CheckComplete(dst) == nil; !img.Copied && !deps.IsNotFound(err) {
		return cmp.Or(err, fmt.Errorf("cannot move %s: %w", volume.Name(), deps.Taken(dst, "move that volume to another volume group first")))
	}
	s.Images = append(s.Images, img)
	return nil
}

// newDisk starts the plan of a disk. s may be nil.
func (s *relocationPlanner) newDisk(from guestDisk, format string) moveDisk {
	disk := moveDisk{Volume: from.name, SourceID: from.volume.ID, Size: from.volume.Size, ToFormat: format}
	if s != nil {
		disk.Chain, disk.Root = s.chains[from.Target], s.tree.Root(deps.Device(from.name))
	}
	return disk
}
