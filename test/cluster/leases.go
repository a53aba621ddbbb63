package cluster

import (
	"context"

	"virtlvm/internal/base/run"
	"virtlvm/internal/san/lease"
)

// leases reads the locks at a point of the schedule. Otherwise, two goroutines that arrive together would reach
// lvmlockd in an order that the Go scheduler chooses.
type leases struct {
	*lease.Reader
	d *Daemon
}

func (l leases) Local(ctx context.Context) (lease.Local, error) {
	l.d.at(ctx, Point{Kind: "look", What: "locks"})
	return l.Reader.Local(ctx)
}

// Leases reads the locks of the host.
func (h *Host) Leases(r run.Runner) *lease.Reader {
	reader := lease.New(r, "/dev", h.uptime)
	reader.Mapper = h.mappedDevices
	return reader
}

// mappedDevices replaces the listing of /dev/mapper.
func (h *Host) mappedDevices() (names []string, err error) {
	devices, err := h.LVM.Devices()
	for _, d := range devices {
		names = append(names, d.Name)
	}
	return names, err
}
