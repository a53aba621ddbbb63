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
		if d.live && d.reliesOnBitmap() {
			since[d.Target] = d.since
		}
	}
	return since, err
}

// push lets the guest's QEMU copy the disks to their scratch volumes, and then reads those. Nothing connects to that QEMU.
func (j Job) push(ctx context.Context, disks []*disk) (frozen bool, err error) {
	if frozen, err = j.fillScratch(ctx, disks, (*disk).reliesOnBitmap); err != nil {
		return false, err
	}
	sufficient, err := j.checkPushed(ctx, disks)
	if err != nil {
		return false, err
	}
	if !sufficient { // all disks are pushed again, because they must show one instant
		if frozen, err = j.fillScratch(ctx, disks, (*disk).reliesOnBitmap); err != nil {
			return false, err
		}
	}
	if err := j.sideBySide(ctx, disks, Job.copyPushed); err != nil {
		return false, err
	}
	return frozen, j.discountMarked(ctx, disks)
}

func (j Job) copyPushed(ctx context.Context, d *disk) error {
	return j.exportScratch(ctx, d, d.reliesOnBitmap(), func(from source) error { return j.copyChecked(ctx, d, from) })
}

// checkPushed applies checkEnd to the increments, and reports whether they all pass. A scratch volume lacks the unmarked blocks,
// so it reads the images that QEMU is writing. A write meanwhile causes a needless comparison at worst.
func (j Job) checkPushed(ctx context.Context, disks []*disk) (sufficient bool, _ error) {
	sufficient = true
	for _, d := range disks {
		if !d.reliesOnBitmap() {
			continue
		}
		withoutBitmaps := &disk{Disk: d.Disk, chain: d.chain}
		err := j.exportScratch(ctx, d, true, func(pushed source) error {
			return j.exportLayers(ctx, withoutBitmaps, 0, func(images source) error {
				return j.checkEnd(ctx, d, source{data: images.data, changes: pushed.changes})
			})
		})
		if err != nil {
			return false, d.wrap(err)
		}
		if d.Compared() {
			sufficient = false
			d.added = append(d.added, d.since) // if the scratch volume is too small, the next backup reserves room for all data
		}
	}
	return sufficient, nil
}

// discountMarked removes the ordinary changes from what the comparisons have found. Only a push of its blocks reveals a bitmap.
func (j Job) discountMarked(ctx context.Context, disks []*disk) error {
	disks = slices.DeleteFunc(slices.Clone(disks), func(d *disk) bool { return len(d.missed) == 0 })
	if len(disks) == 0 {
		return nil
	}
	if _, err := j.fillScratch(ctx, disks, func(*disk) bool { return true }); err != nil {
		return err
	}
	for _, d := range disks {
		discount := func(_ *nbd.Conn, changes []*nbd.Conn) error {
			for n := range d.missed {
				marked, err := reported(n*window, changes...)
				if err != nil {
					return err
				}
				d.missed.subtract(marked)
			}
			return nil
		}
		if err := j.exportScratch(ctx, d, true, func(from source) error { return from.connect(ctx, d.VirtualSize, discount) }); err != nil {
			return d.wrap(err)
		}
	}
	return nil
}

// fillScratch replaces the content of the scratch volumes with that of the disks, or with only their marked blocks.
func (j Job) fillScratch(ctx context.Context, disks []*disk, onlyMarked func(*disk) bool) (frozen bool, err error) {
	var targets []rpc.BackupDisk
	var devices []*os.File
	for _, d := range disks {
		if err := j.formatScratch(d); err != nil {
			return false, d.wrap(err)
		}
		// QEMU writes through the page cache, and ignores a failed writeback when it closes the image. The kernel reports
		// that failure to each descriptor that was open at the time.
		f, err := os.Open(j.Root + j.Scratch[d.Target])
		if err != nil {
			return false, d.wrap(err)
		}
		defer f.Close()
		devices = append(devices, f)
		target := rpc.BackupDisk{Target: d.Target, To: j.Scratch[d.Target], Format: storage.Qcow2, Encryption: d.Encryption}
		if onlyMarked(d) {
			target.Since = d.since
		}
		targets = append(targets, target)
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
	}
	return frozen, nil
}

// exportScratch calls use with the scratch volume of a disk. With onlyMarked, QEMU has allocated exactly the changed blocks there.
func (j Job) exportScratch(ctx context.Context, d *disk, onlyMarked bool, use func(source) error) error {
	const node = "scratch"
	g := newGraph()
	g.add(node, Layer{Image: api.Image{Path: j.Scratch[d.Target], Format: storage.Qcow2, Encryption: d.Encryption}}, nil, args{"read-only": true})
	return j.open(ctx, g, func(m *storagedaemon.Monitor) {
		export := nbd.Export{Socket: m.Export(node, args{"allocation-depth": true}), Name: node}
		from := source{data: export}
		if export.Allocated = true; onlyMarked {
			from.changes = append(from.changes, export)
		}
		m.Then(func() error { return use(from) })
	})
}
