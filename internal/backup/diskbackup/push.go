package diskbackup

import (
	"context"
	"fmt"
	"os"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/nbd"
	"virtlvm/internal/backup/storagedaemon"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/rpc"
)

// Increments returns the checkpoint of each running disk that Run would copy incrementally, by target. The caller deletes
// their metadata.
func (j Job) Increments(ctx context.Context, c Checkpoints) (map[string]string, error) {
	j.Manifest.Disks = slices.Clone(j.Manifest.Disks) // prepare edits them
	disks, since := j.disks(), map[string]string{}
	err := j.prepare(ctx, c, disks)
	for _, d := range disks {
		if d.live && d.since != "" {
			since[d.Target] = d.since
		}
	}
	return since, err
}

// push lets the guest's QEMU copy the disks to their scratch volumes, and then reads those. Nothing connects to that QEMU.
func (j Job) push(ctx context.Context, disks []*disk) (frozen bool, err error) {
	var targets []rpc.BackupDisk
	var devices []*os.File
	for _, d := range disks {
		// QEMU writes through the page cache, and ignores a failed writeback when it closes the image. The kernel reports
		// that failure to each descriptor that was open at the time.
		f, err := os.Open(j.Root + j.Scratch[d.Target])
		if err != nil {
			return false, d.wrap(err)
		}
		defer f.Close()
		devices = append(devices, f)
		targets = append(targets, rpc.BackupDisk{
			Target: d.Target, To: j.Scratch[d.Target], Format: storage.Qcow2, Encryption: d.Encryption, Since: d.since,
		})
	}
	doc, err := rpc.BackupXML(targets...)
	if err != nil {
		return false, err
	}
	if frozen, err = j.Backup(ctx, doc, nil); err != nil {
		return false, err
	}
	for i, d := range disks {
		if err := devices[i].Sync(); err != nil {
			return false, d.wrap(fmt.Errorf("cannot write the scratch volume: %w", err))
		}
		if err := j.copyPushed(ctx, d); err != nil {
			return false, d.wrap(err)
		}
	}
	return frozen, nil
}

// copyPushed copies a disk from its scratch volume. For an increment, QEMU has allocated exactly the changed blocks there.
func (j Job) copyPushed(ctx context.Context, d *disk) error {
	const node = "scratch"
	g := newGraph()
	g.add(node, Layer{Image: api.Image{Path: j.Scratch[d.Target], Format: storage.Qcow2, Encryption: d.Encryption}}, nil, args{"read-only": true})
	return j.open(ctx, g, func(m *storagedaemon.Monitor) {
		export := nbd.Export{Socket: m.Export(node, args{"allocation-depth": true}), Name: node}
		from := source{data: export}
		if export.Allocated = true; d.Parent != "" {
			from.changes = append(from.changes, export)
		}
		m.Then(func() error { return j.copyDisk(ctx, d, from) })
	})
}
