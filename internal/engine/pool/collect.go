package pool

import (
	"context"
	"time"

	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/locking"
)

// Collector takes over the volumes that libvirt's storage driver activates, so that other hosts can lock them.
type Collector struct {
	*env.Env
	Signals   *env.Signals
	Holds     *hold.Table
	Scope     *locking.Scope
	Transfers *activation.Transfers
	LVM       env.LVM
}

// Command is a running LVM command of the storage driver.
type Command struct {
	VG        string
	LV        string // the volume that it creates; empty for a pool start
	AwaitExit func()
	AwaitIdle func() // waits until the driver has finished the operation
}

// Collect follows a command from its start. The volumes of a pool start are released. A new volume is retained,
// because its creator is about to fill or use it. Volumes that were already active are not touched.
func (c *Collector) Collect(ctx context.Context, cmd Command) error {
	before, err := c.LVM.Devices()
	if err != nil {
		return err
	}
	for h := range c.Holds.All() {
		if h.Owner != model.OwnerRetained {
			delete(before, h.Volume.DMUUID()) // its owner may release it before the command reaches it
		}
	}
	cmd.AwaitExit()
	after, err := c.LVM.Devices()
	if err == nil {
		err = c.Signals.AwaitReady(ctx)
	}
	if err != nil || !c.Settings().Scope(cmd.VG) || c.Scope.KnownLocal(cmd.VG) {
		return err
	}
	activated := func(v model.Volume) bool {
		_, was := before[v.ID.DMUUID()]
		_, is := after[v.ID.DMUUID()]
		isOfCommand := cmd.LV == "" || cmd.LV == v.LV
		isNew := is && !was
		return isNew && isOfCommand && c.Scope.IsManaged(v.VG)
	}
	ctx = executor.WithCause(ctx, &executor.Cause{Text: "libvirt storage pool on " + cmd.VG})
	var adopted []model.Volume
	err = c.retry(ctx, func() (err error) {
		adopted, err = c.Transfers.RetainActive(ctx, cmd.VG, activated)
		return err
	})
	if err != nil || cmd.LV != "" {
		return err
	}
	cmd.AwaitIdle() // the refresh that follows would fail if a volume disappeared
	return c.retry(ctx, func() (err error) {
		adopted, err = c.Transfers.ReleaseClosed(ctx, cmd.VG, adopted)
		return err
	})
}

// retry outlasts a busy VG, and udev, which opens each new device.
func (c *Collector) retry(ctx context.Context, step func() error) error {
	const attempts = 5
	err := step()
	for i := 1; i < attempts && err != nil && c.Sleep(ctx, time.Duration(i)*retryInterval) == nil; i++ {
		err = step()
	}
	return err
}
