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

// imageSet plans a relocation. An image moves if it is selected, or if its parent moves: a header cannot be changed
// while QEMU has it open.
type imageSet struct {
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

// imagesOf starts the plan for a guest. It also returns the guest's record, which is zero if there is none.
func (k mover) imagesOf(ctx context.Context, dom *domain.Domain) (*imageSet, model.Volume, error) {
	rec, err := k.Records().Read(ctx, dom.UUID, "")
	if err != nil && !errors.Is(err, record.ErrNone) {
		return nil, rec.Volume, err
	}
	s := &imageSet{mover: k, relocation: &relocation{Guest: dom.Name, UUID: dom.UUID, Tree: treeDigest(rec)}, chains: map[string][]api.Image{}}
	if s.tree, err = record.Snapshots.Read(rec); err == nil && (s.tree.Pending != nil || len(s.tree.Garbage) > 0) {
		err = deps.InUse("a snapshot command of guest %s is unfinished; wait for it, or run 'virtlvm snapshot repair'", dom.Name)
	}
	return s, rec.Volume, err
}

// addGuest plans the backing images of some disks, and the other layers of the snapshots. all are the guest's disks.
func (s *imageSet) addGuest(ctx context.Context, disks, all []guestDisk) error {
	for _, d := range disks {
		layers, err := s.Engine.Chain(ctx, d.Disk)
		if err != nil {
			return deps.BadRequest("cannot read the backing chain of disk %s: %v", d.Target, err)
		}
		if err := s.checkTree(d, layers); err != nil {
			return err
		}
		below, moved, err := s.addChain(ctx, layers[1:])
		if err != nil {
			return err
		}
		if moved || len(below) > 0 && layers[0].Header.Backing != below[0].Path && !d.inFile() {
			s.chains[d.Target] = append([]api.Image{layers[0].Image}, below...)
		}
	}
	for _, path := range slices.Sorted(maps.Keys(s.tree.Layers)) {
		l := s.tree.Layers[path]
		if l.Foreign || slices.ContainsFunc(all, func(d guestDisk) bool { return d.name == l.Volume && d.Role == model.RoleWritable }) {
			continue
		}
		if err := s.addLayer(ctx, l); err != nil {
			return err
		}
	}
	return nil
}

// checkTree refuses a disk that virsh has changed in a way that the snapshots do not reflect yet.
func (s *imageSet) checkTree(d guestDisk, layers []storage.Layer) error {
	recorded := s.tree.Chain(deps.Device(d.name))
	known := slices.ContainsFunc(layers, func(l storage.Layer) bool { return s.tree.Root(deps.Device(l.Volume)) != "" })
	if known && (s.tree.Active[d.Target] != deps.Device(d.name) || !slices.EqualFunc(recorded, layers, func(a chain.Layer, b storage.Layer) bool { return a.Volume == b.Volume })) {
		return deps.InUse("disk %s of guest %s differs from its recorded snapshots; run 'virtlvm snapshot repair' first", d.Target, s.Guest)
	}
	return nil
}

func (s *imageSet) addLayer(ctx context.Context, l chain.Layer) error {
	var layers []storage.Layer
	for _, below := range s.tree.Chain(l.Path) {
		layers = append(layers, storage.Layer{Image: below.Image, Volume: below.Volume})
	}
	_, _, err := s.addChain(ctx, layers)
	return err
}

// addChain plans a chain of images, and returns it as it will be.
func (s *imageSet) addChain(ctx context.Context, layers []storage.Layer) (result []api.Image, moved bool, _ error) {
	var backing string
	for _, l := range slices.Backward(layers) {
		v, managed, err := s.VolumeOf(ctx, &domain.Domain{Name: s.Guest}, domain.Disk{Source: domain.Source{Path: l.Path}})
		switch {
		case err != nil:
			return nil, false, err
		case !managed && moved:
			return nil, false, deps.Unsupported("%s is not a managed volume, so its backing image cannot move; flatten the disk first", l.Path)
		case managed && (moved || s.selected(v) != ""):
			im := image{
				Volume: v.Name(), ID: v.ID, Dest: v.CopyName(cmp.Or(s.selected(v), v.VG)), Size: v.Size, Format: l.Format, Role: model.RoleBacking,
				Backing: backing, Root: s.tree.Root(deps.Device(v.Name())),
			}
			if err := (storage.Volume{Volume: v, Image: l}).Check(storage.Copy); err != nil {
				return nil, false, err
			}
			if err := s.add(ctx, im, v); err != nil {
				return nil, false, err
			}
			l.Path, moved = deps.Device(im.Dest), true
		}
		result, backing = slices.Insert(result, 0, l.Image), l.Path
	}
	return result, moved, nil
}

func (s *imageSet) add(ctx context.Context, im image, v model.Volume) error {
	if slices.ContainsFunc(s.Images, func(other image) bool { return other.ID == im.ID }) {
		return nil
	}
	extent, _, err := s.Engine.ExtentSize(ctx, deps.VGOf(im.Dest))
	if err == nil {
		err = cmp.Or(deps.CheckComplete(v), deps.CheckPlain(v))
	}
	if err != nil {
		return err
	}
	if im.Format == deps.FormatRaw && v.Size%extent != 0 {
		return deps.BadRequest("the size of %s is not a multiple of the extent size of %s, so the move would change it; extend it first", v.Name(), deps.VGOf(im.Dest))
	}
	dst, err := s.Engine.Lookup(ctx, im.Dest)
	if im.Copied = dst.CopyOf(v) && deps.CheckComplete(dst) == nil; !im.Copied && !deps.IsNotFound(err) {
		return cmp.Or(err, fmt.Errorf("cannot move %s: %w", v.Name(), deps.Taken(dst, "move that volume to another volume group first")))
	}
	s.Images = append(s.Images, im)
	return nil
}

// disk starts the plan of a disk. s may be nil.
func (s *imageSet) disk(from guestDisk, format string) moveDisk {
	d := moveDisk{Volume: from.name, SourceID: from.volume.ID, Size: from.volume.Size, ToFormat: format}
	if s != nil {
		d.Chain, d.Root = s.chains[from.Target], s.tree.Root(deps.Device(from.name))
	}
	return d
}
