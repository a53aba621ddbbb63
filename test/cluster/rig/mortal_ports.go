package rig

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/run"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/job/jobtest"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/journal"
	"virtlvm/internal/libvirt/rpc"
)

type mortalRunner struct {
	run.Runner
	k *Killer
}

func (m mortalRunner) Run(ctx context.Context, cmd run.Cmd) (res run.Result, err error) {
	if m.k.IsDead() {
		return run.Result{ExitCode: -1}, errKilled
	}
	changes := cmd.Name == "lvcreate" || cmd.Name == "lvremove" || cmd.Name == "lvchange" || cmd.Name == "lvextend" || cmd.Name == "lvreduce"
	if !changes {
		return m.Runner.Run(ctx, cmd)
	}
	defer func() {
		if p := recover(); p != nil {
			res, err = run.Result{ExitCode: -1}, errKilled
		}
	}()
	return guarded(m.k, strings.Join(cmd.Argv(), " "), func() (run.Result, error) { return m.Runner.Run(ctx, cmd) })
}

type mortalJournal struct {
	env.Journal
	k *Killer
}

func (m mortalJournal) Begin(ctx context.Context, in journal.Intent, change journal.HoldChange) (int64, error) {
	if m.k.IsDead() {
		return 0, errKilled
	}
	return m.Journal.Begin(ctx, in, change)
}

func (m mortalJournal) Finish(ctx context.Context, id int64, r journal.Result, change journal.HoldChange, queries ...journal.Query) error {
	if m.k.IsDead() {
		return errKilled
	}
	return m.Journal.Finish(ctx, id, r, change, queries...)
}

func (m mortalJournal) ChangeHolds(ctx context.Context, change journal.HoldChange) error {
	if m.k.IsDead() {
		return errKilled
	}
	return m.Journal.ChangeHolds(ctx, change)
}

func (m mortalJournal) ReplaceHolds(ctx context.Context, all []model.Hold) error {
	if m.k.IsDead() {
		return errKilled
	}
	return m.Journal.ReplaceHolds(ctx, all)
}

type mortalEngine struct {
	deps.Engine
	k *Killer
}

func (m mortalEngine) Acquire(ctx context.Context, w activation.Owner, name string, role model.Role) (model.Volume, error) {
	return guarded(m.k, "Acquire "+name, func() (model.Volume, error) { return m.Engine.Acquire(ctx, w, name, role) })
}

func (m mortalEngine) ReleaseHolds(ctx context.Context, key string) error {
	return guardedErr(m.k, "ReleaseHolds", func() error { return m.Engine.ReleaseHolds(ctx, key) })
}

func (m mortalEngine) Create(ctx context.Context, w activation.Owner, name string, size int64, tags ...string) (model.Volume, error) {
	return guarded(m.k, "Create", func() (model.Volume, error) { return m.Engine.Create(ctx, w, name, size, tags...) })
}

func (m mortalEngine) RetainVolume(ctx context.Context, w activation.Owner, v model.Volume) {
	_ = guardedErr(m.k, "RetainVolume", func() error { m.Engine.RetainVolume(ctx, w, v); return nil })
}

func (m mortalEngine) Retag(ctx context.Context, w activation.Owner, v model.Volume, add, del []string) error {
	return guardedErr(m.k, fmt.Sprint("Retag ", v.Name(), unattributed(add), unattributed(del)), func() error {
		return m.Engine.Retag(ctx, w, v, add, del)
	})
}

func (m mortalEngine) RemoveIncomplete(ctx context.Context, w activation.Owner, name string, wipe func(model.Volume) error) error {
	return guardedErr(m.k, "RemoveIncomplete", func() error { return m.Engine.RemoveIncomplete(ctx, w, name, wipe) })
}

func (m mortalEngine) Resize(ctx context.Context, w activation.Owner, v model.Volume, size int64) error {
	return guardedErr(m.k, "Resize", func() error { return m.Engine.Resize(ctx, w, v, size) })
}

func (m mortalEngine) SyncHolds(ctx context.Context, uuid string) error {
	return guardedErr(m.k, "SyncHolds", func() error { return m.Engine.SyncHolds(ctx, uuid) })
}

type mortalLocks struct {
	deps.Locks
	k *Killer
}

func (m mortalLocks) Transfer(ctx context.Context, req api.TransferRequest, by string) (api.TransferResult, error) {
	return guarded(m.k, "transfer", func() (api.TransferResult, error) { return m.Locks.Transfer(ctx, req, by) })
}

func (m mortalEngine) Remove(ctx context.Context, w activation.Owner, v model.Volume) error {
	return guardedErr(m.k, "Remove", func() error { return m.Engine.Remove(ctx, w, v) })
}

type mortalJobs struct {
	*jobtest.InProcess
	k *Killer
}

func (m mortalJobs) Start(ctx context.Context, job job.Job) error {
	return guardedErr(m.k, "start job", func() error { return m.InProcess.Start(ctx, job) })
}

func (m mortalJobs) Revoke(id string) (bool, error) {
	return guarded(m.k, "revoke job", func() (bool, error) { return m.InProcess.Revoke(id) })
}

func (m mortalJobs) Stop(ctx context.Context, id string) error {
	return guardedErr(m.k, "stop job", func() error { return m.InProcess.Stop(ctx, id) })
}

type mortalVirt struct {
	virtOf
	k *Killer
}

func (m mortalVirt) BlockCopy(ctx context.Context, uuid, target, device, format string, n int64, backing ...string) error {
	return guardedErr(m.k, "block copy", func() error { return m.virtOf.BlockCopy(ctx, uuid, target, device, format, n, backing...) })
}

func (m mortalVirt) BlockResize(ctx context.Context, uuid, target string, size int64) error {
	return guardedErr(m.k, "block resize", func() error { return m.virtOf.BlockResize(ctx, uuid, target, size) })
}

func (m mortalVirt) AttachDisk(ctx context.Context, uuid string, d rpc.Disk, where rpc.Where) error {
	return guardedErr(m.k, "attach "+string(where), func() error { return m.virtOf.AttachDisk(ctx, uuid, d, where) })
}

func (m mortalVirt) DetachDisk(ctx context.Context, uuid string, d rpc.Disk, where rpc.Where) error {
	return guardedErr(m.k, "detach "+string(where), func() error { return m.virtOf.DetachDisk(ctx, uuid, d, where) })
}

func (m mortalVirt) Pivot(ctx context.Context, uuid, target string) error {
	return guardedErr(m.k, "pivot", func() error { return m.virtOf.Pivot(ctx, uuid, target) })
}

func (m mortalVirt) RedefineDisk(ctx context.Context, uuid, target string, from, to rpc.DiskSource) error {
	return guardedErr(m.k, "redefine disk", func() error { return m.virtOf.RedefineDisk(ctx, uuid, target, from, to) })
}

func (m mortalVirt) AbortBlockJob(ctx context.Context, uuid, target string) error {
	return guardedErr(m.k, "abort block job", func() error { return m.virtOf.AbortBlockJob(ctx, uuid, target) })
}

func (m mortalEngine) RemoveIdle(ctx context.Context, w activation.Owner, v model.Volume) (bool, error) {
	return guarded(m.k, "RemoveIdle", func() (bool, error) { return m.Engine.RemoveIdle(ctx, w, v) })
}

// BlockPull starts a job that runs until rig.completePull.
func (m mortalVirt) BlockPull(ctx context.Context, uuid, target string, _ int64) error {
	start := func(name string) error { return m.h.Virt.StartPull(ctx, name, target) }
	return guardedErr(m.k, "block pull", func() error { return m.slowly(func() error { return m.call(uuid, start) }) })
}

func (m mortalVirt) FlushDisks(ctx context.Context, uuid string) error {
	return m.call(uuid, func(name string) error { return m.h.Virt.FlushDisks(ctx, name) })
}

func (m mortalVirt) BlockCommit(ctx context.Context, uuid, target string, depth int) error {
	commit := func(name string) error {
		layers := m.r.LayerFiles(name)
		for _, l := range layers[max(depth-1, 0) : depth+2] {
			assert.Equal(m.r.T, "ex", m.r.State(m.h, l.Volume), l.Volume)
		}
		m.r.Images.Pivoted = func() {}
		m.r.AsQEMU(layers[depth:], "qemu-img", "commit", "-d", "-t", "unsafe")
		if top := layers[depth].Header; depth > 0 {
			m.r.AsQEMU(layers[depth-1:depth], "qemu-img", "rebase", "-u", "-F", top.BackingFormat, "-b", top.Backing)
		}
		m.r.carryBitmaps(layers[depth], layers[depth+1])
		return m.h.Virt.BlockCommit(ctx, name, target, depth)
	}
	return guardedErr(m.k, "block commit", func() error { return m.slowly(func() error { return m.call(uuid, commit) }) })
}

func (m mortalVirt) SetPaused(ctx context.Context, uuid string, paused bool) error {
	return guardedErr(m.k, fmt.Sprint("paused ", paused), func() error {
		return m.call(uuid, func(name string) error {
			if err := m.h.Virt.Suspend(ctx, name); err != nil || paused {
				return err
			}
			return m.h.Virt.Resume(ctx, name)
		})
	})
}

func (m mortalVirt) Resume(ctx context.Context, uuid string) error {
	return guardedErr(m.k, "resume", func() error {
		return m.call(uuid, func(name string) error { return m.h.Virt.Resume(ctx, name) })
	})
}

func (m mortalVirt) DefineCheckpoint(_ context.Context, uuid, _, name string) (bool, error) {
	return slices.Contains(m.r.BitmapsIn(m.r.LayerFiles(NameOf(m.h, uuid))[0]), name), nil
}

func (m mortalVirt) RemoveBitmap(_ context.Context, uuid, _, name string, backing ...string) error {
	for i, l := range m.r.LayerFiles(NameOf(m.h, uuid)) {
		if slices.Contains(m.r.BitmapsIn(l), name) {
			assert.Equal(m.r.T, "ex", m.r.State(m.h, l.Volume), l.Volume)
			assert.Equal(m.r.T, i > 0, slices.Contains(backing, managedlv.Device(l.Volume)), "write access to %s", l.Volume)
			m.r.EditBitmap(l, name, "--remove")
		}
	}
	return nil
}

func (m mortalVirt) Define(ctx context.Context, xml string) error {
	return guardedErr(m.k, "define", func() error {
		return m.call("", func(string) error {
			_, err := m.h.Virt.Define(ctx, []byte(xml))
			return err
		})
	})
}

func (m mortalVirt) Undefine(ctx context.Context, uuid string) error {
	if m.r.BeforeUndefine != nil {
		m.r.BeforeUndefine()
	}
	return guardedErr(m.k, "undefine", func() error {
		if name := NameOf(m.h, uuid); name != "" {
			return m.h.Virt.UndefineStopped(ctx, name)
		}
		return nil
	})
}

func (mortalVirt) Rename(context.Context, string, string) error { return errRegistryOnly }

func (mortalVirt) Purge(context.Context, string) error { return errRegistryOnly }

var errRegistryOnly = errors.New("only the registry renames and purges guests")

type mortalPeers struct {
	api.Caller
	k *Killer
}

func (m mortalPeers) Call(ctx context.Context, host, path string, in, out any) error {
	if path != "/v1/peer/guest/state" && path != "/v1/peer/guest/withdraw" {
		return m.Caller.Call(ctx, host, path, in, out)
	}
	return guardedErr(m.k, path, func() error { return m.Caller.Call(ctx, host, path, in, out) })
}

func (m mortalVirt) UpdateDrive(ctx context.Context, uuid, element string, where rpc.Where) error {
	return guardedErr(m.k, "update drive "+string(where), func() error {
		return m.call(uuid, func(name string) error {
			if m.r.IgnoresDetach && where == rpc.InGuest {
				return errors.New("the tray is locked")
			}
			return m.h.Virt.UpdateDrive(ctx, name, element, where == rpc.InDefinition)
		})
	})
}

func (m mortalVirt) Freeze(_ context.Context, uuid string) error {
	return guardedErr(m.k, "freeze", func() error { return m.call(uuid, func(string) error { return nil }) })
}

func (m mortalVirt) SwitchToOverlays(ctx context.Context, uuid string, _ []string, overlays map[string]api.Image) error {
	push := func(name string) error {
		for target, image := range overlays {
			if err := m.h.Virt.PushOverlay(ctx, name, target, image.Path); err != nil {
				return err
			}
		}
		return nil
	}
	return guardedErr(m.k, "switch to overlays", func() error { return m.slowly(func() error { return m.call(uuid, push) }) })
}
