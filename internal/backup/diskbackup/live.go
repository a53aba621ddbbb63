package diskbackup

import (
	"context"
	"fmt"
	"slices"

	"virtlvm/internal/backup/nbd"
	"virtlvm/internal/libvirt/rpc"
)

// exportName also names the exported bitmap. It identifies the backup in the guest's status file.
func (j Job) exportName(d *disk) string { return d.Target + "-" + j.Manifest.ID }

// grownAboveSnapshot reports whether the parts of the bitmap differ in size, so that libvirt cannot merge them.
func (d *disk) grownAboveSnapshot() bool {
	return slices.ContainsFunc(d.chain[:d.depth], func(l Layer) bool { return l.Size != d.VirtualSize })
}

// pull copies the disks from the exports of the guest's QEMU.
func (j Job) pull(ctx context.Context, disks []*disk) (frozen bool, err error) {
	exports := make([]rpc.PullDisk, len(disks))
	for i, d := range disks {
		if err := j.formatScratch(d); err != nil {
			return false, d.wrap(err)
		}
		if exports[i], err = j.prepareExport(ctx, d); err != nil {
			return false, d.wrap(err)
		}
	}
	doc, err := rpc.PullXML(j.Socket, exports...)
	if err != nil {
		return false, err
	}
	return j.Backup(ctx, doc, func(ctx context.Context) error { return j.sideBySide(ctx, disks, Job.copyLive) })
}

// prepareExport describes the disk of a running guest to libvirt.
func (j Job) prepareExport(ctx context.Context, d *disk) (rpc.PullDisk, error) {
	e := rpc.PullDisk{Target: d.Target, Export: j.exportName(d), Scratch: j.Scratch[d.Target], Encryption: d.Encryption, Since: d.since}
	if !d.grownAboveSnapshot() {
		return e, nil
	}
	e.Since = d.Bitmap + "-top" // libvirt exports only the part in the top layer
	err := j.addBitmap(ctx, d, e.Since)
	if err == nil {
		err = j.Libvirt.CopyBitmap(ctx, j.Manifest.UUID, d.Target, d.since, e.Since)
	}
	if err == nil {
		_, err = j.Libvirt.DefineCheckpoint(ctx, j.Manifest.UUID, d.Target, e.Since)
		return e, err
	}
	d.dropParent(fmt.Sprintf("the disk was resized after a snapshot, and its dirty bitmaps cannot be combined: %v", err))
	e.Since = ""
	return e, nil
}

// copyLive copies a disk from the export of the guest's QEMU.
func (j Job) copyLive(ctx context.Context, d *disk) error {
	export := nbd.Export{Socket: j.Root + j.Socket, Name: j.exportName(d)}
	from := source{data: export}
	if export.Bitmap = export.Name; d.since != "" {
		from.changes = append(from.changes, export)
	}
	if !d.grownAboveSnapshot() {
		return j.copyDisk(ctx, d, from)
	}
	return j.exportLayers(ctx, d, 1, func(frozen source) error {
		from.changes = append(from.changes, frozen.changes...)
		return j.copyDisk(ctx, d, from)
	})
}
