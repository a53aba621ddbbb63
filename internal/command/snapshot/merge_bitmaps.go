package snapshot

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/disk/chain"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
)

// A dirty bitmap consists of one part per layer, and libvirt trusts it as long as the top layer has a part. One that a
// commit cannot preserve is therefore removed from the layers above as well, so that the next backup is a full one.

// bitmaps are the dirty bitmaps of one layer, by name.
type bitmaps map[string]qemuimg.Bitmap

// bitmapsOf reads the bitmaps that are stored in a held layer.
func (m *merger) bitmapsOf(ctx context.Context, layer chain.Layer) (bitmaps, error) {
	content, err := m.contentOf(ctx, layer)
	if err != nil {
		return nil, err
	}
	if content.Image.Header.Bitmaps == 0 {
		return bitmaps{}, nil
	}

	all, err := m.Images.Bitmaps(ctx, layer.Path)
	if err != nil {
		return nil, err
	}
	found := bitmaps{}
	for _, bitmap := range all {
		found[bitmap.Name] = bitmap
	}
	return found, nil
}

// lostBitmaps returns the bitmaps that are invalid, that the top layer does not continue, or that the base cannot store.
func (m *merger) lostBitmaps(ctx context.Context, top, below bitmaps) ([]string, error) {
	content, err := m.contentOf(ctx, m.Base)
	if err != nil {
		return nil, err
	}
	storable := m.Base.Format == storage.Qcow2 && !slices.Contains(content.Image.Header.Options, storage.OptionV2)

	// Where both layers have a part, all has the one in the base.
	all := maps.Clone(top)
	maps.Copy(all, below)

	var lost []string
	for _, name := range slices.Sorted(maps.Keys(all)) {
		preserved := storable && all[name].Valid() && top[name].Valid()
		if !preserved {
			lost = append(lost, name)
		}
	}
	return lost, nil
}

// holdReaders acquires and returns the guest's own layers of the disk that reads the top layer, top first and down to the
// base. If no disk does, those are only the two layers of the step.
func (m *merger) holdReaders(ctx context.Context) ([]chain.Layer, error) {
	for _, active := range m.guest.Active {
		if !m.guest.Reads(active, m.Top.Path) {
			continue
		}
		own := slices.DeleteFunc(m.guest.Chain(active), func(layer chain.Layer) bool { return layer.Foreign })
		baseIndex := slices.IndexFunc(own, func(layer chain.Layer) bool { return layer.Path == m.Base.Path })
		layers := own[:baseIndex+1]
		return layers, m.hold(ctx, layers...)
	}
	return []chain.Layer{m.Top, m.Base}, nil
}

// bitmapSteps returns the commands that precede and follow an offline commit.
func (m *merger) bitmapSteps(ctx context.Context) (before, after [][]string, err error) {
	top, err := m.bitmapsOf(ctx, m.Top)
	if err != nil {
		return nil, nil, err
	}
	below, err := m.bitmapsOf(ctx, m.Base)
	if err != nil {
		return nil, nil, err
	}
	lost, err := m.lostBitmaps(ctx, top, below)
	if err != nil {
		return nil, nil, err
	}

	before, err = m.removalCommands(ctx, lost)
	if err != nil {
		return nil, nil, err
	}
	return before, m.mergeCommands(top, below, lost), nil
}

// removalCommands returns the commands that remove the lost bitmaps from the base and from the layers above it.
func (m *merger) removalCommands(ctx context.Context, lost []string) ([][]string, error) {
	if len(lost) == 0 {
		return nil, nil
	}
	layers, err := m.holdReaders(ctx)
	if err != nil {
		return nil, err
	}

	var commands [][]string
	for _, layer := range layers {
		own, err := m.bitmapsOf(ctx, layer)
		if err != nil {
			return nil, err
		}
		for _, name := range lost {
			if _, exists := own[name]; exists {
				commands = append(commands, []string{"qemu-img", "bitmap", "--remove", "--", imageName(layer), name})
			}
		}
	}
	return commands, nil
}

// mergeCommands returns the commands that merge the bitmaps of the top layer into the base, except the lost ones.
func (m *merger) mergeCommands(top, below bitmaps, lost []string) [][]string {
	var commands [][]string
	for _, name := range slices.Sorted(maps.Keys(top)) {
		if slices.Contains(lost, name) {
			continue
		}
		argv := []string{"qemu-img", "bitmap"}
		if _, exists := below[name]; !exists {
			argv = append(argv, "--add", "-g", fmt.Sprint(top[name].Granularity))
		}
		argv = append(argv, "--merge", name, "--source-file", imageName(m.Top), "--", imageName(m.Base), name)
		commands = append(commands, argv)
	}
	return commands
}

// pruneLive removes the bitmaps that a block commit cannot preserve. libvirt merges the others.
func (m *merger) pruneLive(ctx context.Context, target string) error {
	below, err := m.bitmapsOf(ctx, m.Base)
	if err != nil {
		return err
	}
	top, err := m.liveBitmaps(ctx, target, below)
	if err != nil {
		return err
	}
	lost, err := m.lostBitmaps(ctx, top, below)
	if err != nil {
		return err
	}
	if len(lost) == 0 {
		return nil
	}

	layers, err := m.holdReaders(ctx)
	if err != nil {
		return err
	}
	// libvirt also writes the lower layers that contain such a bitmap.
	for _, layer := range m.guest.Chain(m.Base.Parent) {
		if layer.Foreign {
			break
		}
		if err := m.hold(ctx, layer); err != nil {
			return err
		}
		layers = append(layers, layer)
	}
	return m.removeLive(ctx, target, lost, layers[1:])
}

// removeLive has libvirt remove bitmaps from a disk, and tells it which of the backing images contain each.
func (m *merger) removeLive(ctx context.Context, target string, names []string, backing []chain.Layer) error {
	containing := map[string][]string{}
	for _, layer := range backing {
		own, err := m.bitmapsOf(ctx, layer)
		if err != nil {
			return err
		}
		for name := range own {
			containing[name] = append(containing[name], layer.Path)
		}
	}

	for _, name := range names {
		if err := m.Virt.RemoveBitmap(ctx, m.guest.UUID, target, name, containing[name]...); err != nil {
			return err
		}
	}
	return nil
}

// liveBitmaps returns the bitmaps of the top layer. Those of a writable one are in QEMU's memory, so libvirt is asked
// which bitmaps of the base it continues. That would replace the checkpoints of other programs, so theirs are kept:
// they record the writes of the commit.
func (m *merger) liveBitmaps(ctx context.Context, target string, below bitmaps) (bitmaps, error) {
	if !m.guest.Writable(m.Top.Path) {
		return m.bitmapsOf(ctx, m.Top)
	}

	top := maps.Clone(below)
	for name := range below {
		if !strings.HasPrefix(name, storage.BitmapPrefix) {
			continue
		}
		valid, defineErr := m.Virt.DefineCheckpoint(ctx, m.guest.UUID, target, name)
		forgetErr := m.Virt.ForgetCheckpoints(ctx, m.guest.UUID, name) // even after a failure
		if err := errors.Join(defineErr, forgetErr); err != nil {
			return nil, err
		}
		if !valid {
			delete(top, name)
		}
	}
	return top, nil
}
