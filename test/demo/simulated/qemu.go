package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strconv"
	"strings"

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
type qemu struct{ root string }

// disk stands for the disk in the arguments of image.
const disk = "DISK"

// image runs qemu-img on a disk of a running guest.
func (q qemu) image(ctx context.Context, uuid, target string, args ...string) (string, error) {
	guests, unobserved := running.New(q.root+"/run/libvirt/qemu", q.root+"/proc").Observe()
	dom, err := domain.ParseStatus(guests.ByUUID[uuid].XML)
	if err := errors.Join(unobserved, err); err != nil {
		return "", err
	}
	for _, d := range dom.Disks {
		var layers []storage.Layer
		for _, image := range d.Images() {
			layers = append(layers, storage.Layer{Image: api.Image{Path: image.Source.Path, Format: image.Source.Format}})
		}
		if d.Target == target {
			if args[0] != "convert" { // bitmaps are in the top layer
				layers = layers[:1]
			}
			args[slices.Index(args, disk)] = qemuimg.ChainName(layers[0], layers[1:])
		}
	}
	out, err := exec.CommandContext(ctx, q.root+"/bin/qemu-img", args...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%w: %s", err, out)
	}
	return string(out), err
}

func (q qemu) BeginBackup(ctx context.Context, uuid, doc string) error {
	var backup libvirtxml.DomainBackup
	err := backup.Unmarshal(doc)
	for i := 0; err == nil && i < len(backup.Push.Disks.Disks); i++ {
		if d := backup.Push.Disks.Disks[i]; d.Incremental == "" {
			_, err = q.image(ctx, uuid, d.Name, "convert", "-n", "--target-is-zero", "-O", d.Driver.Type, disk, fakevirt.Path(d.Target))
		}
	}
	return err
}

func (q qemu) AddBitmap(ctx context.Context, uuid, target, name string) error {
	_, err := q.image(ctx, uuid, target, "bitmap", "--add", disk, name)
	return err
}

func (q qemu) RemoveBitmap(ctx context.Context, uuid, target, name string, _ ...string) error {
	exists, err := q.DefineCheckpoint(ctx, uuid, target, name)
	if exists {
		_, err = q.image(ctx, uuid, target, "bitmap", "--remove", disk, name)
	}
	return err
}

func (q qemu) DefineCheckpoint(ctx context.Context, uuid, target, name string) (bool, error) {
	out, err := q.image(ctx, uuid, target, "info", "--output=json", disk)
	return strings.Contains(out, strconv.Quote(name)), err
}

func (qemu) Passphrase(context.Context, api.Encryption) ([]byte, error) {
	return nil, errors.New("the simulated hosts have no secrets")
}

func (qemu) CompletedJob(context.Context, string) (rpc.Job, error) {
	return rpc.Job{Backup: true, Completed: true}, nil
}

func (qemu) CopyBitmap(_ context.Context, _, _, _, _ string) error { return nil }
func (qemu) JobStats(context.Context, string) (rpc.Job, error)     { return rpc.Job{}, nil }
func (qemu) AbortJob(context.Context, string) error                { return nil }
func (qemu) Freeze(context.Context, string) error                  { return nil }
func (qemu) Thaw(context.Context, string) error                    { return nil }
