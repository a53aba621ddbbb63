package volume

import (
	"context"

	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
)

// backingData returns an upper bound for the data that the chain adds to the volume.
func (k volumeFlatten) backingData(ctx context.Context, v storage.Volume) (data int64) {
	for _, l := range v.Backing {
		size := k.Sizer().LayerData(ctx, l.Volume, l.Format, v.VirtualSize(), v.Image.Header.Options)
		if l.Format == deps.FormatQcow2 && l.Header.Size > 0 {
			size = min(size, l.Header.Size)
		}
		if backupdir.IDOf(l.Path) != "" { // it is not compressed
			f, err := k.Files.Stat(ctx, l.Path)
			tolerate.Log(ctx, "read the size of a backup", err) // the copy reports an error
			size = min(size, f.Size)
		}
		data += size
	}
	return min(data, v.VirtualSize())
}

// room returns the size that the volume needs. Nothing extends it while qemu-img writes, and a block pull can outrun
// the extension monitor.
func (k volumeFlatten) room(ctx context.Context, p flattenPlan, v storage.Volume) (int64, error) {
	virtual, options := v.VirtualSize(), v.Image.Header.Options
	full, err := k.Sizer().VolumeSize(ctx, deps.FormatQcow2, virtual, 0, options...)
	if full += deps.KeySpace(v.Image); err != nil || !v.Thin() {
		return full, err
	}
	added, err := k.Sizer().ImageSize(ctx, virtual, p.Bytes, options)
	need := k.Sizer().ImageEnd(ctx, v.Volume) + added
	if err == nil && p.User != nil { // the guest keeps writing
		written, unread := k.Virt.Written(ctx, p.User.UUID, p.User.Target)
		tolerate.Log(ctx, "determine how much a guest has written", unread) // the pull fails safely if it runs out of space
		need, err = k.Sizer().ThinSize(ctx, v.VG, virtual, max(need, written+added))
	}
	return min(need, full), err
}

func (k volumeFlatten) checkRoom(ctx context.Context, p flattenPlan, v storage.Volume) error {
	need, err := k.room(ctx, p, v)
	if err != nil {
		return err
	}
	extent, free, err := k.Engine.ExtentSize(ctx, v.VG)
	if need = deps.RoundUp(need, extent) - v.Size; err == nil && need > free {
		return k.Sizer().NoRoom(ctx, v.VG, need, free)
	}
	return err
}

// giveBack frees the room that the copy into an idle thin volume has not used.
func (k volumeFlatten) giveBack(ctx context.Context, w activation.Work, p flattenPlan, v model.Volume) error {
	if !v.Thin() || v.Size <= p.Old || !k.Holds(w, v) {
		return nil
	}
	return k.TrimCopy(ctx, w, v, v.Tags)
}
