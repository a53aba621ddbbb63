package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"libvirt.org/go/libvirtxml"

	"virtlvm/internal/api"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/rpc"
	"virtlvm/internal/libvirt/running"
	"virtlvm/test/fakevirt"
)

// qemu implements step.Libvirt with qemu-img. The simulated guests never write, so their dirty bitmaps stay empty.
type qemu struct {
	root      string
	endExport func() // set during a pull backup
}

// disk stands for the disk in the arguments of image.
const disk = "DISK"

// layers returns the images of a running guest's disk.
func (q *qemu) layers(uuid, target string) (all []storage.Layer) {
	guests, _ := running.New(q.root+"/run/libvirt/qemu", q.root+"/proc").Observe()
	dom, err := domain.ParseStatus(guests.ByUUID[uuid].XML)
	for i := 0; err == nil && i < len(dom.Disks); i++ {
		for _, image := range dom.Disks[i].Images() {
			if dom.Disks[i].Target == target {
				all = append(all, storage.Layer{Image: api.Image{Path: image.Source.Path, Format: image.Source.Format}})
			}
		}
	}
	return all
}

// image runs qemu-img on a disk of a running guest.
func (q *qemu) image(ctx context.Context, uuid, target string, args ...string) (string, error) {
	layers := q.layers(uuid, target)
	if len(layers) == 0 {
		return "", errors.New("the guest is not running with disk " + target)
	}
	if args[0] != "convert" { // bitmaps are in the top layer
		layers = layers[:1]
	}
	args[slices.Index(args, disk)] = qemuimg.ChainName(layers[0], layers[1:])
	out, err := exec.CommandContext(ctx, q.root+"/bin/qemu-img", args...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%w: %s", err, out)
	}
	return string(out), err
}

func (q *qemu) BeginBackup(ctx context.Context, uuid, doc string) error {
	var backup libvirtxml.DomainBackup
	err := backup.Unmarshal(doc)
	switch {
	case backup.Push != nil:
		d := backup.Push.Disks.Disks[0]
		_, err = q.image(ctx, uuid, d.Name, "convert", "-n", "-O", d.Driver.Type, disk, fakevirt.Path(d.Target))
	case backup.Pull != nil:
		q.endExport, err = fakevirt.Export(ctx, q.root, backup.Pull, "unused", func(target string) (all []fakevirt.ExportLayer) {
			for _, l := range q.layers(uuid, target) {
				all = append(all, fakevirt.ExportLayer{File: q.root + l.Path, Format: l.Format})
			}
			return all
		})
	}
	return err
}

func (q *qemu) AddBitmap(ctx context.Context, uuid, target, name string) error {
	_, err := q.image(ctx, uuid, target, "bitmap", "--add", disk, name)
	return err
}

func (q *qemu) RemoveBitmap(ctx context.Context, uuid, target, name string, _ ...string) error {
	exists, err := q.DefineCheckpoint(ctx, uuid, target, name)
	if exists {
		_, err = q.image(ctx, uuid, target, "bitmap", "--remove", disk, name)
	}
	return err
}

func (q *qemu) DefineCheckpoint(ctx context.Context, uuid, target, name string) (bool, error) {
	out, err := q.image(ctx, uuid, target, "info", "--output=json", disk)
	return strings.Contains(out, strconv.Quote(name)), err
}

func (*qemu) Passphrase(context.Context, api.Encryption) ([]byte, error) {
	return nil, errors.New("the simulated hosts have no secrets")
}

func (*qemu) CompletedJob(context.Context, string) (rpc.Job, error) {
	return rpc.Job{Backup: true, Completed: true}, nil
}

func (*qemu) CopyBitmap(_ context.Context, _, _, _, _ string) error { return nil }
func (*qemu) Freeze(context.Context, string) error                  { return nil }
func (*qemu) Thaw(context.Context, string) error                    { return nil }

func (q *qemu) JobStats(context.Context, string) (rpc.Job, error) {
	return rpc.Job{Backup: q.endExport != nil}, nil
}

func (q *qemu) AbortJob(context.Context, string) error {
	q.endExport()
	q.endExport = nil
	return nil
}

func (*qemu) TryBoot(context.Context, string, time.Duration) (rpc.Boot, error) {
	return rpc.Boot{}, errors.New("the simulated guests have no operating system to boot")
}
