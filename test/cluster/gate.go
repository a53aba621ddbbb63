package cluster

import (
	"cmp"
	"context"
	"errors"
	"log/slog"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gate"
	"virtlvm/internal/san/lvm"
	"virtlvm/test/fakevirt"
)

// WithoutGate removes the lock driver from the libvirt of all hosts.
func (c *Cluster) WithoutGate() {
	for _, h := range c.Hosts {
		h.Ungated.Store(true)
	}
}

// lockDriver passes a call of libvirt's lock driver to the real gate. The gate does not wait for evidence here, so a
// refused source is always resumed by the daemon.
func (h *Host) lockDriver(ctx context.Context, call fakevirt.LockCall) error {
	if h.Ungated.Load() {
		return nil
	}
	paths := h.config()().Paths
	volumes := lvm.New(h.LVM.Runner(), paths.Sys)
	g := &gate.Gate{
		Store:      gate.StoreIn(paths.RunDir),
		StatusDir:  cmp.Or(h.OutdatedStatusDir.Get(), paths.LibvirtRun),
		Resolver:   &domain.Resolver{Root: paths.Root, PoolDirs: paths.PoolDirs},
		LVM:        SANDevices{volumes, h.LVM},
		QEMU:       fakevirt.ImageLocks{Host: h.Virt},
		Runner:     h.LVM.Runner(),
		Ask:        h.askForGate,
		BreakGlass: h.BreakGlass.Load,
		Log:        slog.New(slog.NewTextHandler(h.Log, nil)).With("program", "gate"),
	}
	return fakevirt.GateDriver(g)(ctx, call)
}

func (h *Host) askForGate(ctx context.Context, call api.HookCall) (api.HookVerdict, error) {
	verdict, told := h.Tell(ctx, call)
	if !told {
		return verdict, errors.New("virtlvmd cannot be reached")
	}
	return verdict, nil
}

// sourceVirt implements migration.Libvirt for one daemon process.
type sourceVirt struct{ d *Daemon }

func (v sourceVirt) RunState(_ context.Context, uuid string) (string, error) {
	v.d.alive()
	state, _, err := v.d.Host.Virt.RunState(v.d.Host.runningName(uuid))
	return state, err
}

func (v sourceVirt) ResumeSource(ctx context.Context, uuid string) error {
	h := v.d.Host
	return Around(ctx, v.d, "change", "resume "+uuid, func() error {
		_, reason, err := h.Virt.RunState(h.runningName(uuid))
		if err != nil || reason != "migration" {
			return err
		}
		return h.Virt.Resume(ctx, h.runningName(uuid))
	})
}

func (v sourceVirt) DestroySource(ctx context.Context, uuid string) error {
	h := v.d.Host
	return Around(ctx, v.d, "change", "destroy "+uuid, func() error { return h.Virt.Destroy(ctx, h.runningName(uuid)) })
}

// RefreshStatus does nothing, because the simulated libvirt keeps its state in the status file.
func (sourceVirt) RefreshStatus(context.Context, string) error { return nil }
