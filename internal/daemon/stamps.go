package daemon

import (
	"context"
	"time"
)

// stampGuests keeps the stamps of the running guests current until ctx ends.
func (d *Daemon) stampGuests(ctx context.Context) {
	go d.virt.WatchResumes(ctx, d.guestsRun, time.Second, d.Memory.Renew, d.Memory.RenewAll)
	d.Memory.Run(ctx, d.virt.Stamp)
}
