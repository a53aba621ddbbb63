package daemon

import (
	"context"
	"path/filepath"
	"time"

	"virtlvm/internal/engine/status"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/rpc"
)

// watchLibvirt requests reconciliation when libvirt reports a device change. The details come from the
// status files, which are also watched.
func (d *Daemon) watchLibvirt(ctx context.Context) {
	const pause = 5 * time.Second
	d.newVirt().Watch(ctx, d.guestsRun, pause, d.engine.Signals.Kick)
}

// newVirt creates a libvirt client. The sockets are in the parent of the status directory.
func (d *Daemon) newVirt() *rpc.Virt {
	return rpc.New(rpc.Options{Dir: filepath.Dir(d.config.Load().Paths.LibvirtRun), Profiles: d.profiles()})
}

// countSnapshots counts a guest's libvirt snapshots, whose directory is beside that of the managed-save images.
func (d *Daemon) countSnapshots(guest string) (int, error) {
	return domain.CountSnapshots(filepath.Join(d.config.Load().Paths.ManagedSave, "../snapshot"), guest)
}

// guestsRun reports whether libvirt has a guest's status file.
func (d *Daemon) guestsRun() bool {
	files, err := filepath.Glob(filepath.Join(d.config.Load().Paths.LibvirtRun, "*.xml"))
	return err == nil && len(files) > 0
}

// unopened are the paths that libvirt could not open.
func (d *Daemon) unopened(ctx context.Context, since time.Time) ([]status.Unopened, error) {
	found, err := rpc.UnopenedSince(ctx, d.exec, since)
	all := make([]status.Unopened, 0, len(found))
	for _, u := range found {
		all = append(all, status.Unopened(u))
	}
	return all, err
}
