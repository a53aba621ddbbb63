package withvolumes

import (
	"context"
	"fmt"
	"io"
	"os"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
)

// growCopies extends each qcow2 volume that QEMU fills by as much as its source has grown since the plan. The
// destination cannot monitor the copies, because libvirt answers no queries about an incoming guest.
func (k Mover) growCopies(ctx context.Context, c command.Command, p Plan) error {
	for _, im := range p.Images {
		if !im.Copy.Mirrored || im.Copy.Volume == "" || im.Copy.Format != deps.FormatQcow2 {
			continue
		}
		grown := deviceSize(device(k.Deps, im.ID)) - im.Copy.Size
		if step := im.Copy.Space - im.Copy.Length; deps.IsThin(im.Copy.Tags) { // the source may be a file or a thick volume
			written, unread := k.Virt.Written(ctx, p.UUID, im.Disk)
			tolerate.Log(ctx, "determine how much a guest has written", unread) // 0 once the guest has left
			grown = max(grown, deps.RoundUp(written-im.Copy.Length, step))
		}
		if grown <= 0 {
			continue
		}
		q := api.ExtendRequest{Command: c.Key, Volume: im.Copy.Volume, Size: im.Copy.Space + grown}
		if err := api.CallExtend.Send(ctx, k.peers(), p.To, q); err != nil && api.KindOf(err) != api.KindBusy {
			return fmt.Errorf("cannot extend %s: %w", im.Copy.Volume, err)
		}
	}
	return nil
}

// deviceSize returns 0 once the migration has released the device.
func deviceSize(path string) int64 {
	f, err := os.Open(path)
	if err != nil {
		return 0
	}
	defer func() { _ = f.Close() }()
	size, _ := f.Seek(0, io.SeekEnd) //nolint:errcheck // the copy then grows by what the guest has written
	return size
}
