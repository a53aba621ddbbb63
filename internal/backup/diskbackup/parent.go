package diskbackup

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/gueststate"
)

const (
	lostBitmap  = "the dirty bitmap of the previous backup is missing or invalid, as after a crash, revert or restore"
	hadNoBitmap = "it had no dirty bitmap at that time"
)

// parent returns the backup that increments can be based on, or why there is none.
func (j Job) parent(ctx context.Context) (parent *backupdir.Backup, why string, err error) {
	if j.Full {
		return nil, "a full backup was requested", nil
	}
	return j.repo().Parent(ctx, j.Manifest.UUID)
}

// inspect reads the LUKS header and the stored bitmaps of a disk.
func (j Job) inspect(ctx context.Context, d *disk) error {
	for i, l := range d.chain {
		d.Identities = append(d.Identities, l.identity(i > 0))
		found, err := j.storedBitmaps(ctx, l)
		if err != nil { // they count as missing
			j.Warn(d.wrap(err))
		}
		d.found, d.Layers = append(d.found, found), append(d.Layers, strings.TrimSuffix(filepath.Base(l.Path), model.InterimSuffix))
	}
	return d.readKeys(ctx, j.Root)
}

// selectParent makes the backup of a disk incremental, or records why it is not.
func (j Job) selectParent(ctx context.Context, c Checkpoints, d *disk, parent *backupdir.Backup, why string) error {
	noBitmap := d.chain[0].NoBitmap
	if noBitmap == "" {
		why = cmp.Or(d.untracked(), why)
	}
	if noBitmap == "" && d.untracked() == "" {
		d.Bitmap = bitmapName(j.Manifest.ID, d.Target)
	}
	if d.Reason = why; d.Reason != "" {
		return nil
	}
	base := parent.Chain(d.Target)
	if d.Reason = d.mismatch(base); d.Reason != "" {
		return nil
	}
	if noBitmap != "" || base.Bitmap == "" {
		d.compareWith(parent.ID, cmp.Or(noBitmap, hadNoBitmap))
		return nil
	}
	return j.continueBitmap(ctx, c, d, parent, base.Disk)
}

// continueBitmap bases the increment of a disk on the bitmap of its parent. If that is lost although the disk is the same,
// as after a crash or a revert to an internal snapshot, little has changed, and a comparison finds it.
func (j Job) continueBitmap(ctx context.Context, c Checkpoints, d *disk, parent *backupdir.Backup, base backupdir.Disk) error {
	name := bitmapName(parent.ID, d.Target)
	if d.live { // only QEMU knows the bitmaps of an image that it writes
		valid, err := c.DefineCheckpoint(ctx, j.Manifest.UUID, d.Target, name)
		if err != nil {
			return err
		}
		d.found[0][name] = valid
	}
	d.depth, d.Reason = d.span(name, base)
	if d.live && j.Push && d.grownAboveSnapshot() {
		d.depth, d.Reason = 0, "the disk was resized after a snapshot, and libvirt cannot combine its dirty bitmaps"
	}

	isSameImage := len(base.Identities) > 0 && base.Identities[0].Same(d.Identities[0])
	switch {
	case d.Reason == "":
		d.Parent = parent.ID
		d.since = name
		d.Comparison.Reason = j.doubt(d, base, parent.Created)
	case d.Reason == lostBitmap && wasExposed(d.Identities, base.Identities):
		d.compareWith(parent.ID, exposedImage)
	case d.Reason == lostBitmap && isSameImage:
		d.compareWith(parent.ID, lostBitmap)
	}
	return nil
}

// compareWith makes the backup of a disk an increment that uses no bitmap.
func (d *disk) compareWith(parent, why string) {
	d.Parent = parent
	d.Reason = ""
	d.Comparison.Reason = why
}

// untracked returns why a disk cannot have a bitmap, or "".
func (d *disk) untracked() string {
	switch top := d.chain[0]; {
	case d.Target == gueststate.NVRAM:
		return "NVRAM is always copied completely"
	case top.Format != storage.Qcow2:
		return "a raw disk cannot store a dirty bitmap"
	case top.Version2:
		return "a qcow2 image with " + storage.OptionV2 + " cannot store a dirty bitmap"
	case top.Shared:
		return "a dirty bitmap cannot be added to a template"
	}
	return ""
}

// mismatch returns why an image cannot be the base of an increment, or "".
func (d *disk) mismatch(base backupdir.Chain) string {
	switch {
	case base.Target == "":
		return "the disk is not in the previous backup"
	case len(base.Images) >= backupdir.MaxDepth:
		return fmt.Sprintf("the chain has reached the limit of %d backups", backupdir.MaxDepth)
	case base.VirtualSize > d.VirtualSize:
		return "the disk has shrunk since the previous backup"
	case base.Encryption != d.Encryption || base.Keys != d.Keys: // one passphrase must open the whole chain
		return "the encryption keys have changed since the previous backup"
	}
	return ""
}

// span returns the number of layers over which a bitmap extends, or why it may have missed a write.
func (d *disk) span(name string, base backupdir.Disk) (depth int, why string) {
	for i, found := range d.found {
		switch usable, present := found[name]; {
		case !present:
		case !usable || i != depth || i > 0 && d.chain[i].Size > d.chain[i-1].Size:
			return 0, lostBitmap
		default:
			depth++
		}
	}
	switch {
	case depth == 0:
		return 0, lostBitmap
	case !slices.Contains(base.Layers, d.Layers[depth-1]):
		// A block pull, or a commit into a raw image, discards a part of the bitmap. libvirt does not notice that.
		return 0, "the image in which the dirty bitmap was started is no longer part of the disk"
	}
	return depth, ""
}
