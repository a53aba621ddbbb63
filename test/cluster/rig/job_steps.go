package rig

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"libvirt.org/go/libvirtxml"

	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/libvirt/rpc"
	"virtlvm/test/admin"
	"virtlvm/test/cluster"
	"virtlvm/test/fakevirt"
	"virtlvm/test/san"
)

// jobStep runs a real job step against the fake SAN and libvirt, without its delays.
func (r *Rig) jobStep(ctx context.Context, h *cluster.Host, args []string, stdout, stderr io.Writer) int {
	return step.Host{
		Libvirt: &stepLibvirt{r: r, h: h, job: ctx}, Devices: stepDevice{h: h, job: ctx}, Files: r.Files(h),
		Sleep: func(context.Context, time.Duration) bool { return true }, Stdout: stdout, Stderr: stderr, Secrets: virtOf{r: r, h: h},
	}.Run(ctx, args)
}

// Files accesses real files, with the rig's programs.
func (r *Rig) Files(h *cluster.Host) *hostfile.FS {
	return &hostfile.FS{Receipts: h.Dir + "/files", Link: r.Link, Exec: r.Program(h), Timeout: cluster.Patience}
}

// stepDevice maps ioctls to the fake SAN's blkdiscard, where tests inject faults.
type stepDevice struct {
	h    *cluster.Host
	job  context.Context
	path string
}

func (d stepDevice) Verify(path, uuid string) error {
	devices, err := d.h.LVM.Devices()
	name := strings.NewReplacer("-", "--", "/", "-").Replace(strings.TrimPrefix(path, "/dev/"))
	if err == nil && !slices.ContainsFunc(devices, func(d san.Device) bool { return d.Name == name && d.UUID == uuid }) {
		err = fmt.Errorf("%s was replaced by a different volume", path)
	}
	return err
}

func (d stepDevice) Open(path, uuid string) (step.Device, error) {
	d.path = path
	return d, d.Verify(path, uuid)
}

func (d stepDevice) Zero(offset, length int64) error    { return d.exec(offset, length, "--zeroout") }
func (d stepDevice) Discard(offset, length int64) error { return d.exec(offset, length) }
func (stepDevice) Sync() error                          { return nil }
func (stepDevice) Close() error                         { return nil }

func (d stepDevice) exec(offset, length int64, flags ...string) error {
	argv := slices.Concat([]string{"blkdiscard"}, flags, []string{"--offset", fmt.Sprint(offset), "--length", fmt.Sprint(length), d.path})
	var stderr strings.Builder
	if d.h.LVM.Exec(d.job, argv, io.Discard, &stderr) != 0 {
		return errors.Join(d.job.Err(), errors.New(stderr.String()))
	}
	return nil
}

// stepLibvirt runs a backup that ends during the first poll.
type stepLibvirt struct {
	step.Libvirt

	r         *Rig
	h         *cluster.Host
	job       context.Context
	guest     string
	device    string
	failed    error
	endExport func() // set during a pull backup
	pulled    bool
}

func (*stepLibvirt) Freeze(context.Context, string) error { return nil }

func (l *stepLibvirt) AbortJob(context.Context, string) error {
	if l.endExport != nil {
		l.endExport()
		l.endExport, l.pulled = nil, true
	}
	return nil
}

// export begins a pull backup.
func (l *stepLibvirt) export(uuid string, pull *libvirtxml.DomainBackupPull) error {
	if l.r.DuringBackup != nil {
		if err := l.r.DuringBackup(l.job); err != nil {
			return err
		}
	}
	doc, err := os.ReadFile(l.h.Virt.RunDir() + "/" + NameOf(l.h, uuid) + ".xml")
	dom, invalid := admin.ParseDomain(string(doc))
	if err := cmp.Or(err, invalid); err != nil {
		return err
	}
	l.endExport, err = fakevirt.Export(ctx, l.h.Dir, pull, DiskPassphrase, func(target string) (all []fakevirt.ExportLayer) {
		for _, image := range dom.Disk(target).Layers {
			all = append(all, fakevirt.ExportLayer{File: strings.Replace(image.Path(), "/dev/vg_", l.h.Dir+"/dev/vg_", 1), Format: image.Format})
		}
		return all
	})
	return err
}

// TryBoot runs the hooks of a transient guest. Its agent connects if the rig says so.
func (l *stepLibvirt) TryBoot(_ context.Context, doc string, _ time.Duration) (rpc.Boot, error) {
	dom, err := admin.ParseDomain(doc)
	if err != nil {
		return rpc.Boot{}, err
	}
	for _, d := range dom.Disks { // the fake QEMU opens files below the host's root
		if len(d.Layers) < 2 { // it was downloaded
			continue
		}
		link := l.h.Dir + filepath.Dir(filepath.Dir(d.Layers[1].Path()))
		_, _, _ = os.RemoveAll(link), os.MkdirAll(filepath.Dir(link), 0o755), os.Symlink(strings.TrimPrefix(link, l.h.Dir), link)
	}
	_, err = l.h.Virt.Define(ctx, []byte(doc))
	if err == nil {
		err = l.h.Virt.Start(ctx, dom.Name)
	}
	if err := errors.Join(err, l.h.Virt.Undefine(ctx, dom.Name, false)); err != nil {
		return rpc.Boot{}, err
	}
	boot := rpc.Boot{Screen: []byte("P6 0 0 255\n"), Agent: l.r.Boots != nil && l.r.Boots(l.job, doc)}
	return boot, cmp.Or(l.h.Virt.Destroy(ctx, dom.Name), l.job.Err())
}

func (l *stepLibvirt) Thaw(context.Context, string) error {
	if l.r.StaysFrozen {
		return errors.New("the guest agent is not responding")
	}
	return nil
}

func (l *stepLibvirt) BeginBackup(ctx context.Context, uuid, doc string) error {
	var backup libvirtxml.DomainBackup
	switch err := backup.Unmarshal(doc); {
	case err != nil:
		return err
	case backup.Pull != nil:
		return l.export(uuid, backup.Pull)
	case l.r.Images != nil:
		l.r.Images.backup(doc)
		return nil
	}
	disk := backup.Push.Disks.Disks[0]
	to, offset := "", int64(0)
	if block := disk.Target.Block; block != nil {
		l.device, to = block.Dev, filepath.Join(l.h.LVM.DevDir(), strings.TrimPrefix(block.Dev, "/dev/"))
	} else {
		to = disk.Target.File.File
	}
	if disk.Driver.Type == "qcow2" {
		offset = 1 << 20
	}
	l.guest = NameOf(l.h, uuid)
	return l.h.Virt.BackupBegin(ctx, l.guest, disk.Name, to, offset, l.device)
}

func (l *stepLibvirt) JobStats(ctx context.Context, _ string) (rpc.Job, error) {
	if l.endExport != nil || l.pulled {
		return rpc.Job{Backup: !l.pulled}, nil
	}
	if l.r.Images == nil {
		if l.r.DuringBackup != nil {
			l.failed = l.r.DuringBackup(l.job)
		}
		l.failed = errors.Join(l.failed, l.h.Virt.BackupEnd(context.WithoutCancel(ctx), l.guest, l.device))
	}
	return rpc.Job{}, nil
}

func (l *stepLibvirt) CompletedJob(context.Context, string) (rpc.Job, error) {
	return rpc.Job{Backup: true, Completed: l.failed == nil, Error: fmt.Sprint(l.failed)}, nil
}
