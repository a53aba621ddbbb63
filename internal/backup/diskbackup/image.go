package diskbackup

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"

	"virtlvm/internal/disk/qcow2"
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
		storage.ClearUnusedSlots(keys)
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

// formatScratch writes the image that a running guest's QEMU writes during the backup. It has the disk's keys.
func (j Job) formatScratch(d *disk) error {
	f, err := os.OpenFile(j.Root+j.Scratch[d.Target], os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	return errors.Join(qcow2.NewWriter(f, qcow2.Spec{Size: d.VirtualSize, Keys: d.keys}).Close(), f.Sync(), f.Close())
}
