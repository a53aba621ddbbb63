package daemon

import (
	"context"
	"os"
	"sync"
	"time"

	"virtlvm/internal/base/run"
	"virtlvm/internal/base/task"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/engine/pool"
	"virtlvm/internal/libvirt/rpc"
	"virtlvm/internal/service/watch"
)

// poolDriver implements pool.Libvirt.
type poolDriver struct {
	*rpc.Storage
	*rpc.Autostarts
}

// watchPools detects the LVM commands of libvirt's storage driver, which has no hook and reports neither a new volume
// nor a failed pool start. Every LVM command opens its configuration long before it activates anything.
func (d *Daemon) watchPools(ctx context.Context) {
	paths := d.Config().Paths
	var following sync.Map // by PID
	err := watch.Opens(ctx, paths.Root+"/etc/lvm", func() {
		for _, a := range d.pools.Activations(os.DirFS(paths.Proc)) {
			if _, known := following.LoadOrStore(a.PID, true); !known {
				go func() {
					defer following.Delete(a.PID)
					d.collect(ctx, a)
				}()
			}
		}
	})
	if err != nil {
		d.Log.Warn("volumes that a libvirt storage pool activates will not be released", "err", err)
	}
}

func (d *Daemon) collect(ctx context.Context, a rpc.Activation) {
	const poll = 20 * time.Millisecond
	defer task.Begin(ctx)()
	start, err := run.ProcessStart(a.PID)
	if err == nil {
		err = d.Engine.Collector.Collect(ctx, pool.Command{
			VG: a.VG, LV: a.LV,
			AwaitExit: func() {
				for run.ProcessAlive(a.PID, start) {
					time.Sleep(poll)
				}
			},
			AwaitIdle: func() {
				tolerate.Log(ctx, "wait for libvirt's storage driver", d.pools.AwaitIdle(ctx)) // a hung libvirt must not lock out other hosts
			},
		})
	}
	if err != nil && ctx.Err() == nil {
		d.Log.Warn("volumes that a libvirt storage pool has activated may remain locked; see 'virtlvm check'", "vg", a.VG, "err", err)
	}
}
