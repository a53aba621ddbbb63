package volume

import (
	"cmp"
	"context"

	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
)

// backingData returns an upper bound for the data that the chain adds to the volume.
func (k volumeFlatten) backingData(ctx context.Context, content storage.Volume) int64 {
	var total int64
	for _, layer := range content.Backing {
		size := k.Sizer().LayerData(ctx, layer.Volume, layer.Format, content.VirtualSize(), content.Image.Header.Options)
		if layer.Format == storage.Qcow2 && layer.Header.Size > 0 {
			size = min(size, layer.Header.Size)
		}
		if backupdir.IDOf(layer.Path) != "" { // a backup is not compressed, so its file is at least as large as its data
			file, err := k.Files.Stat(ctx, layer.Path)
			tolerate.Log(ctx, "read the size of a backup", err) // the copy reports an error
			size = min(size, file.Size)
		}
		if content.Importing() {
			measured, err := k.sourceData(ctx, content, layer)
			tolerate.Log(ctx, "measure the source of an import", err) // the whole disk is a bound too
			size = min(size, cmp.Or(measured, size))
		}
		total += size
	}
	return min(total, content.VirtualSize())
}

// room returns the size that the volume needs. Nothing extends it while qemu-img writes, and a block pull can outrun
// the extension monitor.
func (k volumeFlatten) room(ctx context.Context, plan flattenPlan, content storage.Volume) (int64, error) {
	fullSize, err := k.Sizer().VolumeSize(ctx, storage.Qcow2, content.VirtualSize(), 0, content.Image.Header.Options...)
	if err != nil {
		return 0, err
	}
	fullSize += copyplan.KeySpace(content.Image)
	if !content.Thin() {
		return fullSize, nil
	}

	thinSize, err := k.thinRoom(ctx, plan, content)
	if err != nil {
		return 0, err
	}
	return min(thinSize, fullSize), nil
}

// thinRoom returns the size that a thin volume needs for its own data and that of its chain.
func (k volumeFlatten) thinRoom(ctx context.Context, plan flattenPlan, content storage.Volume) (int64, error) {
	added, err := k.Sizer().ImageSize(ctx, content.VirtualSize(), plan.Bytes, content.Image.Header.Options)
	imageEnd := k.Sizer().ImageEnd(ctx, content.Volume)
	if err != nil {
		return 0, err
	}
	if !plan.live() {
		return imageEnd + added, nil
	}

	if content.Importing() { // the import has reserved the room, and a copy that is resumed must not need it twice
		added = 0
	}
	// The guest keeps writing, so the volume also needs its headroom.
	written, err := k.Virt.Written(ctx, plan.User.UUID, plan.User.Target)
	tolerate.Log(ctx, "determine how much a guest has written", err) // the pull fails safely if it runs out of space
	return k.Sizer().ThinSize(ctx, content.VG, content.VirtualSize(), max(imageEnd, written)+added)
}

// checkRoom returns nil if the VG has the free space that the copy needs.
func (k volumeFlatten) checkRoom(ctx context.Context, plan flattenPlan, content storage.Volume) error {
	need, err := k.room(ctx, plan, content)
	if err != nil {
		return err
	}
	extent, free, err := k.Engine.ExtentSize(ctx, content.VG)
	if err != nil {
		return err
	}
	if missing := copyplan.RoundUp(need, extent) - content.Size; missing > free {
		return k.Sizer().NoRoom(ctx, content.VG, missing, free)
	}
	return nil
}

// giveBack frees the room that the copy into an idle thin volume has not used.
func (k volumeFlatten) giveBack(ctx context.Context, work activation.Owner, plan flattenPlan, volume model.Volume) error {
	if !volume.Thin() || volume.Size <= plan.Old || !k.Locking().Holds(work, volume) {
		return nil
	}
	return k.Destinations().TrimCopy(ctx, work, volume, volume.Tags)
}
