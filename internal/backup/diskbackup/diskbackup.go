// Package diskbackup copies the disks of a guest into a backup directory, and maintains their dirty bitmaps. It runs
// in a job.
//
// A bitmap is named after one disk of one backup, and marks every block in which the disk may differ from that image.
// It is never cleared or reused. The next bitmap is added before the manifest is written and the previous one removed
// afterwards, so that the latest backup has its bitmap wherever the job fails. A disk in which a bitmap would obstruct
// libvirt gets none, and each of its increments results from a comparison.
package diskbackup

import (
	"context"
	"fmt"
	"io"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/sidebyside"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/gueststate"
)

// Request describes a backup for which Repo.Begin was called. The caller holds the volumes.
type Request struct {
	Dir      string             `json:"dir"` // Repo.Path
	Manifest backupdir.Manifest `json:"manifest"`
	Chains   map[string][]Layer `json:"chains"` // by target, top first
	Full     bool               `json:"full,omitempty"`
	// Compare makes each increment compare the whole disk with its parent.
	Compare bool `json:"compare,omitempty"`
	// Suspect is when a comparison last found writes to the guest that no bitmap had marked. An earlier parent is compared too.
	Suspect time.Time `json:"suspect,omitzero"`
	// Compress applies to the disks that are not encrypted.
	Compress bool `json:"compress,omitempty"`
	// Ledger is a local directory for the names of the guest's bitmaps.
	Ledger string `json:"ledger"`
	// Scratch contains the device of each running disk's scratch volume, by target.
	Scratch map[string]string `json:"scratch,omitempty"`
	// Push means that QEMU copies the disks to their scratch volumes instead of exporting them.
	Push bool `json:"push,omitempty"`
	// Socket is a path at which the guest's QEMU may listen.
	Socket string `json:"socket,omitempty"`
	// Root is the prefix of device paths. It is empty on a real host.
	Root string `json:"root,omitempty"`
}

// Layer is an image in the backing chain of a disk.
type Layer struct {
	api.Image
	Volume string         `json:"volume,omitempty"` // UUID of a managed volume
	File   *hostfile.File `json:"file,omitempty"`   // nil for a managed volume
	Size   int64          `json:"size,omitempty"`   // virtual size of a qcow2 image, in bytes
	// Exposed is that of backupdir.Identity.
	Exposed string `json:"exposed,omitempty"`
	// Keys is the location of the LUKS header.
	Keys storage.Range `json:"keys,omitzero"`
	// Shared means that other guests may use the image, so it must not be written.
	Shared     bool `json:"shared,omitempty"`
	Version2   bool `json:"version2,omitempty"`
	HasBitmaps bool `json:"has_bitmaps,omitempty"` // according to its header
	// NoBitmap is why the image must not get a bitmap as the top layer of a disk, or "".
	NoBitmap string `json:"no_bitmap,omitempty"`
}

// Checkpoints is the part of rpc.Virt that the selection of a parent uses.
type Checkpoints interface {
	DefineCheckpoint(ctx context.Context, uuid, target, name string) (bool, error)
}

// Secrets is the part of rpc.Virt that opens encrypted images.
type Secrets interface {
	Passphrase(ctx context.Context, e api.Encryption) ([]byte, error)
}

// Libvirt is the part of rpc.Virt that a Job uses.
type Libvirt interface {
	Checkpoints
	Secrets
	AddBitmap(ctx context.Context, uuid, target, name string) error
	CopyBitmap(ctx context.Context, uuid, target, from, to string) error
	RemoveBitmap(ctx context.Context, uuid, target, name string, backing ...string) error
}

// Job creates one backup. Afterwards, the caller deletes the metadata of its checkpoints, and the
// files of a failed backup.
type Job struct {
	Request
	Files   *hostfile.FS
	Libvirt Libvirt
	// Backup runs the libvirt backup that doc describes: until read returns or, if that is nil, until it completes.
	// Only the first call may freeze the guest.
	Backup func(ctx context.Context, doc string, read func(context.Context) error) (frozen bool, err error)
	// Progress receives percentages in the format of qemu-img.
	Progress io.Writer
	// Warn receives the errors that do not affect the backup.
	Warn func(error)
}

// disk is the state of one disk during a Job.
type disk struct {
	*backupdir.Disk
	chain  []Layer
	live   bool              // it is accessed through the guest's QEMU
	found  []map[string]bool // for each layer, the stored bitmaps and whether they are usable
	keys   []byte            // the LUKS header
	since  string            // the bitmap with the blocks to copy; empty for all blocks, or for a comparison without a bitmap
	depth  int               // the number of layers that have that bitmap
	added  []string          // the bitmaps that this job may have added, or has found to be wrong
	missed blockSet          // what a comparison has found missing from the bitmap
}

// dropParent makes the backup of the disk a full one.
func (d *disk) dropParent(why string) {
	d.Parent = ""
	d.Reason = why
	d.Comparison = backupdir.Comparison{}
	d.since = ""
	d.depth = 0
}

func (d *disk) wrap(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("disk %s: %w", d.Target, err)
}

func (j Job) repo() backupdir.Repo { return backupdir.Repo{FS: j.Files, Path: j.Dir} }

func (j Job) disks() (all []*disk) {
	for i, d := range j.Manifest.Disks {
		all = append(all, &disk{Disk: &j.Manifest.Disks[i], chain: j.Chains[d.Target], live: j.Manifest.Running && d.Target != gueststate.NVRAM})
	}
	return all
}

// Run copies the disks and commits the backup.
func (j Job) Run(ctx context.Context) error {
	earlier, err := j.repo().IDs(ctx)
	if err != nil {
		return err
	}
	disks := j.disks()
	if err = j.prepare(ctx, j.Libvirt, disks); err == nil {
		j.Manifest.Frozen, err = j.copy(ctx, disks)
	}
	if err == nil {
		for _, d := range disks {
			d.Comparison.Missed = d.missed.size()
		}
		err = j.repo().Commit(ctx, j.Manifest)
	}
	ctx = context.WithoutCancel(ctx)
	for _, d := range disks {
		names := d.added
		if err == nil {
			names = j.obsolete(ctx, d, earlier)
		}
		if err := j.removeBitmaps(ctx, d, names); err != nil {
			j.Warn(d.wrap(err))
		}
	}
	return err
}

// prepare selects the parent of each disk.
func (j Job) prepare(ctx context.Context, c Checkpoints, disks []*disk) error {
	parent, why, err := j.parent(ctx)
	if err != nil {
		return err
	}
	for _, d := range disks {
		err := j.inspect(ctx, d)
		if err == nil {
			err = j.selectParent(ctx, c, d, parent, why)
		}
		if err != nil {
			return d.wrap(err)
		}
	}
	return nil
}

// copy adds the next bitmap to a running disk before the instant of its backup, so that it misses no write.
func (j Job) copy(ctx context.Context, disks []*disk) (frozen bool, err error) {
	var live, stopped []*disk
	for _, d := range disks {
		if d.live {
			live = append(live, d)
		} else {
			stopped = append(stopped, d)
		}
	}
	if err := j.sideBySide(ctx, stopped, Job.copyStopped); err != nil {
		return false, err
	}
	for _, d := range disks {
		if err := j.addBitmap(ctx, d, d.Bitmap); err != nil {
			return false, d.wrap(err)
		}
	}
	switch {
	case len(live) == 0:
		return false, nil
	case j.Push:
		return j.push(ctx, live)
	}
	return j.pull(ctx, live)
}

// sideBySide calls do for several disks at once, each with its own Progress. They share the bandwidth limit of Files.
func (j Job) sideBySide(ctx context.Context, disks []*disk, do func(Job, context.Context, *disk) error) error {
	var tasks []sidebyside.Task
	for _, d := range disks {
		run := func(ctx context.Context, progress io.Writer) error {
			own := j
			own.Progress = progress
			return d.wrap(do(own, ctx, d))
		}
		tasks = append(tasks, sidebyside.Task{Bytes: d.VirtualSize, Run: run})
	}
	return sidebyside.Run(ctx, j.Progress, sidebyside.Width, tasks)
}
