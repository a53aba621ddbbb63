package create

import (
	"context"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/diskbackup"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/scratchlv"
	"virtlvm/internal/disk/imagefile"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/gueststate"
)

// createScratch returns the devices that a running guest's QEMU writes during the backup, by target.
func (k backupCreate) createScratch(ctx context.Context, w activation.Owner, src source, r diskbackup.Request) (map[string]string, error) {
	if !src.running {
		return nil, nil
	}
	var since map[string]string
	if r.Push {
		var err error
		// The job repeats the warnings.
		since, err = diskbackup.Job{Request: r, Files: k.Files, Warn: func(error) {}}.Increments(ctx, k.Virt)
		if err != nil {
			return nil, err
		}
	}
	devices := map[string]string{}
	for _, d := range src.disks {
		if d.Target == gueststate.NVRAM {
			continue
		}
		image := scratchlv.Image{ImageSpec: qemuimg.ImageSpec{Size: d.VirtualSize}}
		image.Encrypted = slices.ContainsFunc(d.chain, func(l diskbackup.Layer) bool { return l.Keys.Length > 0 })
		if r.Push {
			var err error
			image.Content, err = k.pushedSize(ctx, src.UUID, d, since[d.Target])
			if err != nil {
				return nil, err
			}
		}
		v, err := k.Scratch().CreateScratch(ctx, w, managedlv.VGOf(d.Source), d.Target, image)
		if r.Push && api.KindOf(err) == api.KindBadRequest {
			err = fmt.Errorf("%w; this QEMU needs room for a copy of disk %s because the guest has an I/O thread; "+
				"you can also back up the guest while it is shut off, or restart it without the thread", err, d.Target)
		}
		if err != nil {
			return nil, err
		}
		devices[d.Target] = managedlv.Device(v.Name())
	}
	return devices, nil
}

// pushedSize returns an upper bound for the image that a push backup would write now. It would outrun the extension of a
// smaller volume. since is the checkpoint of an increment, or "".
func (k backupCreate) pushedSize(ctx context.Context, uuid string, d sourceDisk, since string) (data int64, err error) {
	if since != "" {
		data, err = k.Virt.ChangedSince(ctx, uuid, since)
	} else {
		data, err = k.diskData(ctx, uuid, d)
	}
	if err != nil {
		return 0, err
	}
	return k.Sizer().ImageSize(ctx, d.VirtualSize, data, nil)
}

// diskData returns an upper bound for the data in all layers of a running guest's disk.
func (k backupCreate) diskData(ctx context.Context, uuid string, d sourceDisk) (int64, error) {
	var data int64
	for _, l := range d.chain {
		if l.File != nil {
			data += k.fileData(ctx, l, d.VirtualSize)
		} else {
			data += k.Sizer().LayerData(ctx, l.Path[len("/dev/"):], l.Format, d.VirtualSize, nil)
		}
	}
	written, err := k.Virt.Written(ctx, uuid, d.Target) // the tables on the storage lack what is not flushed
	return max(data, written), err
}

func (k backupCreate) fileData(ctx context.Context, l diskbackup.Layer, virtual int64) int64 {
	data, err := imagefile.Image{File: *l.File, Format: l.Format}.DataSize(ctx, k.Files, storage.ClusterSize(nil))
	if err != nil { // it is encrypted, for example
		return virtual
	}
	return data
}
