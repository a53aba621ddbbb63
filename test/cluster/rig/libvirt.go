package rig

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/stretchr/testify/require"
	"libvirt.org/go/libvirtxml"

	"virtlvm/internal/api"
	"virtlvm/internal/base/run"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/domainedit"
	"virtlvm/internal/libvirt/platform"
	"virtlvm/internal/libvirt/rpc"
	"virtlvm/internal/libvirt/running"
	"virtlvm/test/cluster"
	"virtlvm/test/fakevirt"
)

// NameOf returns the name of a running guest, or "" if none has the UUID.
func NameOf(h *cluster.Host, uuid string) string {
	name, err := h.Virt.NameOf(uuid)
	if err != nil {
		return ""
	}
	return name
}

// virtOf is libvirt's RPC on a fake libvirt.
type virtOf struct {
	h *cluster.Host
	r *Rig
}

var errUnresponsive = api.NewError(api.KindUnknown, "libvirt has not answered in time")

func (v virtOf) call(uuid string, f func(name string) error) error {
	if v.r.Unresponsive.Load() && v.h == v.r.A {
		return cmp.Or(v.r.Away, errUnresponsive)
	}
	if late := v.r.late; late != nil { // one after the other
		v.r.late = nil
		late()
	}
	var err error
	if do := func() { err = f(NameOf(v.h, uuid)) }; v.r.sim == nil {
		do()
	} else {
		v.r.sim.point(v.h, "libvirt", do)
	}
	if err != nil {
		return api.NewError(api.KindInternal, err.Error())
	}
	return nil
}

// slowly does something only before the next call, where libvirt is slow.
func (v virtOf) slowly(do func() error) error {
	if !v.r.Slow {
		return do()
	}
	v.r.Slow = false
	v.r.late = func() { require.NoError(v.r.T, do()) }
	return errUnresponsive
}

func (v virtOf) JobStats(context.Context, string) (rpc.Job, error) {
	return rpc.Job{Active: true, Total: 3, Done: 1, Remaining: 2}, nil
}

func (v virtOf) BlockJob(_ context.Context, uuid, target string) (job rpc.BlockJob, err error) {
	return job, v.call(uuid, func(string) error {
		snap, err := running.New(v.h.Virt.RunDir(), filepath.Join(v.h.Dir, "proc")).Observe()
		if err != nil {
			return err
		}
		doc, err := domain.ParseStatus(snap.ByUUID[uuid].XML)
		if err != nil {
			return err
		}
		for _, d := range doc.Disks {
			if d.Target == target && d.Mirror != nil {
				job = rpc.BlockJob{Found: true, Copy: true, Done: 1, End: 3}
			}
		}
		return nil
	})
}

// LimitBlockJob has no effect, because the fake copies take no time.
func (v virtOf) LimitBlockJob(_ context.Context, uuid, _ string, _ int64) error {
	return v.call(uuid, func(string) error { return nil })
}

func (v virtOf) BlockCopy(ctx context.Context, uuid, target, device, format string, _ int64, backing ...string) error {
	v.r.Copies++
	if v.r.Images != nil {
		v.r.Images.mirror(device)
	}
	return v.slowly(func() error {
		return v.call(uuid, func(name string) error { return v.h.Virt.BlockCopy(ctx, name, target, device, format, backing...) })
	})
}

func (v virtOf) Pivot(ctx context.Context, uuid, target string) error {
	if v.r.Images != nil {
		defer v.r.Images.Pivoted()
	}
	return v.call(uuid, func(name string) error { return v.h.Virt.Pivot(ctx, name, target) })
}

func (v virtOf) AbortBlockJob(ctx context.Context, uuid, target string) error {
	return v.call(uuid, func(name string) error { return v.h.Virt.AbortCopy(ctx, name, target) })
}

func (v virtOf) Thaw(_ context.Context, uuid string) error {
	return v.call(uuid, func(string) error { v.r.Thawed++; return nil })
}

func (v virtOf) BlockResize(ctx context.Context, uuid, target string, size int64) error {
	return v.call(uuid, func(name string) error {
		v.r.Grown = size - Size
		return v.h.Virt.BlockResize(ctx, name, target, size)
	})
}

func (v virtOf) AttachDisk(ctx context.Context, uuid string, d rpc.Disk, where rpc.Where) error {
	return v.slowly(func() error {
		return v.call(uuid, func(name string) error {
			tune, err := v.limitOfNewDisk(name, d, where)
			if err != nil {
				return err
			}
			return v.h.Virt.Attach(ctx, name, fakevirt.Device{
				Path: d.Device, Target: d.Target, Format: d.Format, ReadOnly: d.ReadOnly, Secret: d.Secret, Backing: rpc.BackingStore(d.Chain),
				CDROM: d.CDROM, IOTune: tune,
			}, where == rpc.InDefinition)
		})
	})
}

func (virtOf) Confine(context.Context, string, string, ...string) error { return nil }

func (v virtOf) DetachDisk(ctx context.Context, uuid string, d rpc.Disk, where rpc.Where) error {
	if v.r.IgnoresDetach && where == rpc.InGuest {
		return nil
	}
	err := v.call(uuid, func(name string) error { return v.h.Virt.Detach(ctx, name, d.Target, where == rpc.InDefinition) })
	if v.r.Detached != nil && where == rpc.InGuest {
		v.r.Detached()
	}
	return err
}

func (v virtOf) RedefineDisk(ctx context.Context, uuid, target string, from, to rpc.DiskSource) error {
	refused := false
	err := v.call(uuid, func(name string) error {
		return v.h.Virt.Redefine(ctx, name, target, func(d *libvirtxml.DomainDisk) error {
			at := rpc.DiskSource{Path: fakevirt.Path(d.Source)}
			if d.Source.Volume != nil {
				at.Pool, at.Volume = d.Source.Volume.Pool, d.Source.Volume.Volume
			}
			if refused = at != from; refused {
				return fmt.Errorf("it has disk %s at %q, not at %q", target, at, from)
			}
			d.Source = fakevirt.Relocated(d.Source, to.Path)
			if to.Pool != "" {
				d.Source = &libvirtxml.DomainDiskSource{Volume: &libvirtxml.DomainDiskSourceVolume{Pool: to.Pool, Volume: to.Volume}}
			}
			if to.Format != "" && d.Driver != nil {
				d.Driver.Type = to.Format
			}
			return nil
		})
	})
	if refused {
		return api.NewError(api.KindInUse, err.Error())
	}
	return err
}

func (v virtOf) EditLive(ctx context.Context, uuid string, e domainedit.Edit) error {
	if e.Description != nil {
		described := domainedit.Edit{Description: e.Description}
		if err := v.call(uuid, func(name string) error { return v.h.Virt.Tune(ctx, name, described.Apply) }); err != nil {
			return err
		}
	}
	return v.editLimits(ctx, uuid, e)
}

func (v virtOf) Validate(_ context.Context, xml string) error { return v.h.Virt.Validate([]byte(xml)) }

func (v virtOf) LibraryVersion(context.Context) (uint64, error) {
	if version, isSet := v.r.Libvirts.Load(v.h.Name); isSet {
		return version.(uint64), nil
	}
	return 11_003_000, nil
}

func (virtOf) Network(context.Context, string) (string, error) {
	return "<network><portgroup name='dmz'/></network>", nil
}

func (virtOf) SetMaxDowntime(context.Context, string, time.Duration) error { return nil }

func (virtOf) CompletedJob(context.Context, string) (rpc.Job, error) { return rpc.Job{}, nil }

func (v virtOf) ForgetCheckpoints(_ context.Context, uuid, _ string) error {
	return v.call(uuid, func(string) error { return nil })
}

func (v virtOf) ChangedSince(_ context.Context, uuid, _ string) (int64, error) {
	return 0, v.call(uuid, func(string) error { return nil })
}

func (v virtOf) AbortJob(ctx context.Context, uuid string) error {
	return v.call(uuid, func(name string) error {
		if isMigrating := v.h.Virt.AbortJob(ctx, uuid) == nil; isMigrating {
			return nil
		}
		return v.h.Virt.BackupEnd(ctx, name, "")
	})
}

func (v virtOf) ResumeAfterNoSpace(_ context.Context, uuid string, _ func(string) bool) (bool, error) {
	return false, v.call(uuid, func(string) error { return nil })
}

func (v virtOf) ActivateDisks(_ context.Context, uuid string) error {
	return v.call(uuid, func(string) error { return nil })
}

func (virtOf) ActiveNetworks(context.Context) ([]string, error) { return []string{"default"}, nil }

func (v virtOf) ActivePools(context.Context) ([]string, error) {
	names, err := filepath.Glob(v.h.Dir + "/etc/libvirt/storage/*.xml")
	for i, name := range names {
		names[i] = strings.TrimSuffix(filepath.Base(name), ".xml")
	}
	return names, err
}

// FindSecret reads the file secrets/ID of the host.
func (v virtOf) FindSecret(_ context.Context, id string) ([]byte, error) {
	value, err := os.ReadFile(filepath.Join(v.h.Dir, "secrets", id))
	if err != nil {
		return nil, api.NewError(api.KindNotFound, err.Error())
	}
	return value, nil
}

func (v virtOf) Active(_ context.Context, uuid string) (bool, error) {
	return v.h.Virt.Active(NameOf(v.h, uuid))
}

// Run stands in for virsh.
func (v virtOf) Run(ctx context.Context, cmd run.Cmd) (run.Result, error) {
	var stderr strings.Builder
	if v.r.Program(v.h)(ctx, cmd.Argv(), io.Discard, &stderr) != 0 {
		return run.Result{}, errors.New(stderr.String())
	}
	return run.Result{}, nil
}

func (v virtOf) Platform(context.Context) (platform.Host, error) {
	return platform.Host{
		Type: "kvm", QEMU: 10_000_000, CPU: "<cpu><model>Skylake</model></cpu>", Models: []string{"Nehalem"}, MaxCPUs: 255, UEFI: true, TPM: true,
		Machines: map[string]string{
			"q35": "pc-q35-10.0", "pc-q35-10.0": "pc-q35-10.0", "pc-q35-7.2": "pc-q35-7.2", "pc": "pc-i440fx-10.0",
			"pc-i440fx-10.0": "pc-i440fx-10.0",
		},
	}, nil
}

func (virtOf) Provides(context.Context, platform.Virtual) error { return nil }

func (v virtOf) TryStart(context.Context, platform.Virtual) error { return v.h.LibvirtFault.Get() }

func (v virtOf) Addresses(context.Context, string) ([]api.GuestAddress, error) {
	return []api.GuestAddress{{Address: "192.0.2.1", Interface: v.h.Name, Source: "agent"}}, nil
}

func (v virtOf) Drive(ctx context.Context, uuid, target string, where rpc.Where) (element string, err error) {
	err = v.call(uuid, func(name string) (err error) {
		element, err = v.h.Virt.Drive(ctx, name, target, where == rpc.InDefinition)
		return err
	})
	return element, err
}

func (v virtOf) Migratable(_ context.Context, uuid string, where rpc.Where) (doc []byte, err error) {
	err = v.call(uuid, func(name string) (err error) {
		doc, err = v.h.Virt.Migratable(name, where == rpc.InDefinition)
		return err
	})
	return doc, err
}

func (virtOf) Written(context.Context, string, string) (int64, error) { return 0, nil }

func (v virtOf) Capacity(_ context.Context, uuid, _ string) (size int64, err error) {
	err = v.call(uuid, func(string) error { size = Size + v.r.Grown; return nil })
	return size, err
}

func (virtOf) Checkpoints(context.Context, string) (int, error) { return 0, nil }

func (virtOf) SecretUUID(_ context.Context, e api.Encryption) (string, error) {
	if e.UUID != DiskSecret {
		return "", api.NewError(api.KindNotFound, "cannot find the secret "+e.UUID)
	}
	return e.UUID, nil
}

func (v virtOf) Passphrase(ctx context.Context, e api.Encryption) ([]byte, error) {
	_, err := v.SecretUUID(ctx, e)
	return []byte(DiskPassphrase), err
}

func (v virtOf) AwaitOperation(ctx context.Context, uuid string) error {
	return v.h.EngineVirt().AwaitOperation(ctx, uuid)
}

// CommitWithoutGate begins an active commit as a host without the gate does.
func CommitWithoutGate(h *cluster.Host, guest, target string) error {
	defer h.Ungated.Store(h.Ungated.Swap(true))
	return h.Virt.BlockCommit(ctx, guest, target, 0)
}
