package withvolumes

import (
	"context"
	"fmt"
	"io"
	"os"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/disk/storage"
)

// growCopies extends each qcow2 volume that QEMU fills by as much as its source has grown since the plan. The
// destination cannot monitor the copies, because libvirt answers no queries about an incoming guest.
func (k Mover) growCopies(ctx context.Context, cmd command.Command, plan Plan) error {
	for _, img := range plan.Images {
		canFillUp := img.Copy.Mirrored && img.Copy.Volume != "" && img.Copy.Format == storage.Qcow2
		if !canFillUp {
			continue
		}
		grown := k.sourceGrowth(ctx, plan, img)
		if grown <= 0 {
			continue
		}

		extension := api.ExtendRequest{Command: cmd.Key, Volume: img.Copy.Volume, Size: img.Copy.Space + grown}
		err := api.CallExtend.Send(ctx, k.peers(), plan.To, extension)
		if err != nil && api.KindOf(err) != api.KindBusy {
			return fmt.Errorf("cannot extend %s: %w", img.Copy.Volume, err)
		}
	}
	return nil
}

// sourceGrowth returns the number of bytes by which a source has grown since the plan. It can be negative.
func (k Mover) sourceGrowth(ctx context.Context, plan Plan, img image) int64 {
	grown := deviceSize(device(k.Deps, img.ID)) - img.Copy.Size
	if !copyplan.IsThin(img.Copy.Tags) {
		return grown
	}

	// The source of a thin copy may be a file or a thick volume, in which the image grows although no device does.
	written, err := k.Virt.Written(ctx, plan.UUID, img.Disk)
	tolerate.Log(ctx, "determine how much a guest has written", err) // 0 once the guest has left
	headroom := img.Copy.Space - img.Copy.Length
	return max(grown, copyplan.RoundUp(written-img.Copy.Length, headroom))
}

// deviceSize returns the size of a device in bytes, or 0 once the migration has released it.
func deviceSize(path string) int64 {
	file, err := os.Open(path)
	if err != nil {
		return 0
	}
	defer func() { _ = file.Close() }()

	size, _ := file.Seek(0, io.SeekEnd) //nolint:errcheck // the copy then grows by what the guest has written
	return size
}
