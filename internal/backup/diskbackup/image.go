package diskbackup

import (
	"context"
	"crypto/sha256"
	"fmt"

	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
)

// keysSize is the space that qemu-img reserves for a LUKS header: eight key slots of the largest size.
const keysSize = 4040 * 512

// readKeys reads the LUKS header of the topmost encrypted layer. With a copy of it, the backup opens with the disk's
// passphrases.
func (d *disk) readKeys(ctx context.Context, root string) error {
	const withoutSlots = 592 // bytes; they include a salt that changes with each passphrase
	for _, l := range d.chain {
		if l.Keys.Length == 0 {
			continue
		}
		keys, err := storage.Read(ctx, root+l.Path, storage.Range{Offset: l.Keys.Offset, Length: min(l.Keys.Length, keysSize)})
		if err == nil {
			_, err = storage.ParseHeader(keys, storage.LUKS)
		}
		if err != nil {
			return fmt.Errorf("cannot read the LUKS header of %s: %w", l.Path, err)
		}
		d.keys = append(keys, make([]byte, keysSize-len(keys))...)
		d.Encryption, d.Keys = l.Encryption, fmt.Sprintf("%x", sha256.Sum256(d.keys[:withoutSlots]))
		break
	}
	return nil
}

// incrementCluster returns the cluster size of an increment. An isolated change costs an L2 table of one cluster, so
// a large disk gets the smallest clusters that keep the L1 table small.
func incrementCluster(virtual int64) int64 {
	const usual, entry, budget = 64 << 10, 8, 512 << 10
	if virtual/usual*entry <= budget {
		return usual
	}
	cluster := int64(4 << 10)
	for cluster < usual && virtual/cluster*entry/cluster*entry > budget {
		cluster *= 2
	}
	return cluster
}

// createImage creates the empty image of a disk. libvirt would name the guest's volume as its backing file.
func (j Job) createImage(ctx context.Context, d *disk) error {
	spec := qemuimg.ImageSpec{Size: d.VirtualSize, Encrypted: d.keys != nil}
	if d.Parent != "" {
		spec.Backing, spec.BackingFormat = backupdir.ImageName(d.Parent, d.Target), storage.Qcow2
		spec.Options = []string{fmt.Sprint("cluster_size=", incrementCluster(d.VirtualSize))}
	}
	image, err := qemuimg.Scratch(func(path string) error { return qemuimg.Tool{Runner: j.Files.Runner()}.Create(ctx, path, spec) })
	if err != nil {
		return err
	}
	if spec.Encrypted {
		h, err := storage.ParseHeader(image, storage.Qcow2)
		if err != nil || h.Keys.Length < keysSize {
			return fmt.Errorf("cannot copy the LUKS header of %s: qemu-img reserved only %d bytes", d.Source, h.Keys.Length)
		}
		image = append(image, make([]byte, max(0, h.Keys.Offset+keysSize-int64(len(image))))...)
		copy(image[h.Keys.Offset:], d.keys)
	}
	_, err = j.repo().CreateImage(ctx, j.Manifest.ID, d.Target, image)
	return err
}
