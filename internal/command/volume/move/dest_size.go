package move

import (
	"context"

	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/disk/storage"
)

// destRoom returns the size of a destination volume, for the plan.
func (k mover) destRoom(ctx context.Context, plan movePlan, disk moveDisk, content storage.Volume, extent int64) (int64, error) {
	return k.destSize(ctx, plan.UUID, disk, content, extent)
}

// newSize returns the size with which a destination volume is created. runningUUID is that of the running guest, if any.
func (k mover) newSize(ctx context.Context, runningUUID string, disk moveDisk, content storage.Volume) (int64, error) {
	extent, _, err := k.Engine.ExtentSize(ctx, managedlv.VGOf(disk.Dest))
	if err != nil {
		return 0, err
	}
	return k.destSize(ctx, runningUUID, disk, content, extent)
}

// destSize returns the size of a destination volume in whole extents. Unless it is thin or converted, that is the planned size
// of the source volume.
func (k mover) destSize(ctx context.Context, runningUUID string, disk moveDisk, content storage.Volume, extent int64) (int64, error) {
	vg := managedlv.VGOf(disk.Dest)
	if disk.convertsVolumeToRaw() && !isWholeExtents(content.VirtualSize(), extent) {
		return 0, refuse.BadRequest("the size of the disk on %s (%d bytes) is not a multiple of the extent size of %s (%d bytes), "+
			"so a raw volume would change it; resize the disk first", disk.Volume, content.VirtualSize(), vg, extent)
	}

	source := copyplan.Source{Volume: content, File: disk.File, UUID: runningUUID, Target: disk.target()}
	if !disk.fromFile() && !disk.changesFormat() {
		source.Size = disk.Size
	}
	want := copyplan.Wanted{Format: disk.ToFormat, Thin: copyplan.IsThin(disk.Tags), Sparse: disk.Sparse}
	size, err := copyplan.Decided(source, want, disk.reencodes()).Size(ctx, k.Sizer(), vg)
	return copyplan.RoundUp(size, extent), err
}

func (d moveDisk) convertsVolumeToRaw() bool {
	return !d.fromFile() && d.changesFormat() && d.ToFormat == storage.Raw
}

func isWholeExtents(size, extent int64) bool { return extent > 0 && size%extent == 0 }

// growth returns the bytes that the disk of a source file gains on a raw volume of the given size. It is 0 for any other move.
func (d moveDisk) growth(content storage.Volume, volumeSize int64) int64 {
	fileToVolume := d.fromFile() && !d.toFile()
	if !fileToVolume || d.ToFormat != storage.Raw {
		return 0
	}
	return volumeSize - content.Image.Header.Keys.Length - content.VirtualSize()
}
