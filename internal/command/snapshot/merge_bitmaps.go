package snapshot

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
)

// A dirty bitmap consists of one part per layer, and libvirt trusts it as long as the top layer has a part. One that a
// commit cannot preserve is therefore removed from the layers above as well, so that the next backup is a full one.

// bitmaps are those of one layer, by name.
type bitmaps map[string]qemuimg.Bitmap

func (m *merger) bitmapsOf(ctx context.Context, l chain.Layer) (bitmaps, error) {
	found := bitmaps{}
	if content, err := m.contentOf(ctx, l); err != nil || content.Image.Header.Bitmaps == 0 {
		return found, err
	}
	all, err := m.Images.Bitmaps(ctx, l.Path)
	for _, b := range all {
		found[b.Name] = b
	}
	return found, err
}

// lostBitmaps returns the bitmaps that are invalid, that the top layer does not continue, or that the base cannot store.
func (m *merger) lostBitmaps(ctx context.Context, top, below bitmaps) ([]string, error) {
	content, err := m.contentOf(ctx, m.Base)
	storable := m.Base.Format == deps.FormatQcow2 && !slices.Contains(content.Image.Header.Options, storage.OptionV2)
	all := maps.Clone(top)
	maps.Copy(all, below)
	maps.DeleteFunc(all, func(name string, b qemuimg.Bitmap) bool { return storable && b.Valid() && top[name].Valid() })
	return slices.Sorted(maps.Keys(all)), err
}

// holdReaders acquires and returns the guest's own layers of the disk that reads the top layer, top first. If no disk
// does, those are only the two layers of the step.
func (m *merger) holdReaders(ctx context.Context) ([]chain.Layer, error) {
	for _, active := range m.s.Active {
		if m.s.Reads(active, m.Top.Path) {
			layers := slices.DeleteFunc(m.s.Chain(active), func(l chain.Layer) bool { return l.Foreign })
			layers = layers[:slices.IndexFunc(layers, func(l chain.Layer) bool { return l.Path == m.Base.Path })+1]
			return layers, m.hold(ctx, layers...)
		}
	}
	return []chain.Layer{m.Top, m.Base}, nil
}

// bitmapSteps returns the steps that precede and follow an offline commit.
func (m *merger) bitmapSteps(ctx context.Context) (before, after [][]string, err error) {
	top, topErr := m.bitmapsOf(ctx, m.Top)
	below, baseErr := m.bitmapsOf(ctx, m.Base)
	lost, err := m.lostBitmaps(ctx, top, below)
	if err := cmp.Or(topErr, baseErr, err); err != nil {
		return nil, nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(top)) {
		if slices.Contains(lost, name) {
			continue
		}
		argv := []string{"qemu-img", "bitmap"}
		if _, exists := below[name]; !exists {
			argv = append(argv, "--add", "-g", fmt.Sprint(top[name].Granularity))
		}
		after = append(after, append(argv, "--merge", name, "--source-file", imageName(m.Top), "--", imageName(m.Base), name))
	}
	if len(lost) == 0 {
		return nil, after, nil
	}
	layers, err := m.holdReaders(ctx)
	for _, l := range layers {
		own, listErr := m.bitmapsOf(ctx, l)
		err = cmp.Or(err, listErr)
		for _, name := range lost {
			if _, exists := own[name]; exists {
				before = append(before, []string{"qemu-img", "bitmap", "--remove", "--", imageName(l), name})
			}
		}
	}
	return before, after, err
}

// pruneLive removes the bitmaps that a block commit cannot preserve. libvirt merges the others.
func (m *merger) pruneLive(ctx context.Context, target string) error {
	below, err := m.bitmapsOf(ctx, m.Base)
	if err != nil {
		return err
	}
	top, topErr := m.liveBitmaps(ctx, target, below)
	lost, err := m.lostBitmaps(ctx, top, below)
	if err := cmp.Or(topErr, err); err != nil || len(lost) == 0 {
		return err
	}
	layers, err := m.holdReaders(ctx)
	if err != nil {
		return err
	}
	// libvirt also writes the lower layers that contain such a bitmap.
	for _, l := range m.s.Chain(m.Base.Parent) {
		if l.Foreign {
			break
		}
		if err := m.hold(ctx, l); err != nil {
			return err
		}
		layers = append(layers, l)
	}
	return m.removeLive(ctx, target, lost, layers[1:])
}

func (m *merger) removeLive(ctx context.Context, target string, names []string, backing []chain.Layer) error {
	containing := map[string][]string{}
	for _, l := range backing {
		own, err := m.bitmapsOf(ctx, l)
		if err != nil {
			return err
		}
		for name := range own {
			containing[name] = append(containing[name], l.Path)
		}
	}
	for _, name := range names {
		if err := m.Virt.RemoveBitmap(ctx, m.s.UUID, target, name, containing[name]...); err != nil {
			return err
		}
	}
	return nil
}

// liveBitmaps returns the bitmaps of the top layer. Those of a writable one are in QEMU's memory, so libvirt is asked
// which bitmaps of the base it continues. That would replace the checkpoints of other programs, so theirs are kept:
// they record the writes of the commit.
func (m *merger) liveBitmaps(ctx context.Context, target string, below bitmaps) (bitmaps, error) {
	if !m.s.Writable(m.Top.Path) {
		return m.bitmapsOf(ctx, m.Top)
	}
	top := maps.Clone(below)
	for name := range below {
		if !strings.HasPrefix(name, storage.BitmapPrefix) {
			continue
		}
		valid, err := m.Virt.DefineCheckpoint(ctx, m.s.UUID, target, name)
		if err := errors.Join(err, m.Virt.ForgetCheckpoints(ctx, m.s.UUID, name)); err != nil {
			return top, err
		}
		if !valid {
			delete(top, name)
		}
	}
	return top, nil
}
