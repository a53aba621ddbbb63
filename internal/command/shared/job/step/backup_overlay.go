package step

import (
	"context"

	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
)

// BackupOverlay is an empty image from which a guest is to run a backup whose whole chain is too long for libvirt. It gets the
// content of the newest images, and then an earlier one as its backing image.
type BackupOverlay struct {
	volume
	Target string `json:"target"`
	Base   string `json:"base"` // the ID of its backing image
}

// NewBackupOverlay describes the overlay for a disk.
func NewBackupOverlay(target, base string, v model.Volume) BackupOverlay {
	return BackupOverlay{volume{"/dev/" + v.Name(), v.ID.DMUUID()}, target, base}
}

// fillOverlays needs the lock of the directory.
func (h Host) fillOverlays(ctx context.Context, source backupdir.Source, id string, overlays []BackupOverlay) error {
	source.Partial = true
	for _, overlay := range overlays {
		b, err := source.Checker(backupdir.Structure).OpenDisk(ctx, id, overlay.Target)
		if err != nil {
			return err
		}
		source.Chain = b.Chain(overlay.Target)
		if err := overlay.fill(ctx, h, source); err != nil {
			return err
		}
	}
	return nil
}

func (o BackupOverlay) fill(ctx context.Context, h Host, source backupdir.Source) error {
	chain := source.Chain
	above, rest, err := chain.Split(o.Base)
	if err != nil {
		return err
	}
	if err := h.Devices.Verify(o.Path, o.UUID); err != nil {
		return err
	}
	err = source.Serve(ctx, func(ctx context.Context, socket string) error { return o.copy(ctx, h, chain, above, socket) })
	if err != nil {
		return err
	}
	run, err := h.toolWith(ctx, chain.Encryption)
	if err != nil {
		return err
	}
	return run(h.Stdout, "qemu-img", "rebase", "-u", "-t", "directsync", "-f", storage.Qcow2,
		"-b", rest[0].File.Path, "-F", storage.Qcow2, chain.Alone(o.Path))
}

// copy gives the overlay what the newest images of a chain have allocated.
func (o BackupOverlay) copy(ctx context.Context, h Host, chain backupdir.Chain, newest []backupdir.Link, socket string) error {
	run, err := h.toolWith(ctx, chain.Encryption)
	if err != nil {
		return err
	}
	bytes := min(backupdir.DataSize(newest), chain.VirtualSize)
	qemuimg.Announce(h.Stdout, "copying the newest increments of "+o.Target, bytes)

	copying := pull{host: h, run: run, disk: chain.Below(o.Path, socket), size: chain.VirtualSize, bytes: bytes}
	err = run.eachExtent(chain.Served(socket), func(e qemuimg.Extent) error {
		switch {
		case e.Depth >= len(newest) || !e.Present:
			return nil
		case e.Zero:
			return copying.zeros(e)
		}
		return copying.data(e)
	})
	if err != nil {
		return err
	}
	return copying.flush()
}
