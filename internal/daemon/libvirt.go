package daemon

import (
	"context"
	"path/filepath"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/daemon/overview"
)

// watchLibvirt requests reconciliation when libvirt reports a device change. The details come from the
// status files, which are also watched. It also collects panics and watchdog events.
func (d *Daemon) watchLibvirt(ctx context.Context) {
	const pause = time.Second // the events of a host's first guest are missed until then
	d.virt.Watch(ctx, d.guestsRun, pause, d.Engine.Signals.Kick, d.Mishaps.Add)
}

// guestsRun reports whether libvirt has a guest's status file.
func (d *Daemon) guestsRun() bool {
	files, err := filepath.Glob(filepath.Join(d.Config().Paths.LibvirtRun, "*.xml"))
	return err == nil && len(files) > 0
}

// registryTimeout bounds a start, which includes the hook's wait for its turn, and a definition, for which libvirt may
// first probe QEMU.
const registryTimeout = 5 * time.Minute

// guestLoad returns the function that reads the counters of the running guests.
func (d *Daemon) guestLoad() func(context.Context) (map[string]api.LoadCounters, error) {
	meter := d.virt.LoadMeter(overview.GuestLoadTimeout)
	return func(ctx context.Context) (map[string]api.LoadCounters, error) {
		if !d.guestsRun() { // let an idle libvirt exit
			return nil, nil
		}
		return meter.Read(ctx)
	}
}
