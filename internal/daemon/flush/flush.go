// Package flush makes the result of a block pull durable, whoever has started it. QEMU removes the backing image from the
// header before it has written the tables for the pulled data, which a host failure then loses until the guest flushes.
package flush

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"virtlvm/internal/base/wait"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
)

const (
	attempts = 5
	pause    = 2 * time.Second
)

// Monitor flushes the disks of a running guest when one of them has lost its backing image.
type Monitor struct {
	Status func(running.Guest) (*domain.Domain, error)
	Flush  func(ctx context.Context, uuid string) error
	Log    *slog.Logger

	mu sync.Mutex
	// below is the backing image of each disk that a pull could have changed since the last observation.
	below map[disk]string
}

// disk is a top image in one QEMU process.
type disk struct {
	pid          int
	uuid, target string
	top          string
}

// Update compares an observation of the guests with the previous one.
func (m *Monitor) Update(ctx context.Context, s running.Snapshot) {
	m.mu.Lock()
	defer m.mu.Unlock()
	next := map[disk]string{}
	for _, g := range s.ByUUID {
		dom, err := m.Status(g)
		if err != nil || dom == nil || g.Alive != running.Alive {
			continue
		}
		pulled := false
		for _, d := range dom.Disks {
			key, below := disk{g.PID, g.UUID, d.Target, d.Source.Path}, ""
			if len(d.Backing) > 0 {
				below = d.Backing[0].Path
			}
			if before, seen := m.below[key]; seen && before != below {
				pulled = true
			}
			if below != "" && d.Job.Type != "commit" { // a commit flushes its base
				next[key] = below
			}
		}
		if pulled {
			go m.flush(ctx, g)
		}
	}
	m.below = next
}

func (m *Monitor) flush(ctx context.Context, g running.Guest) {
	var err error
	for range attempts {
		if err = m.Flush(ctx, g.UUID); err == nil {
			return
		}
		if !wait.Sleep(ctx, pause) {
			return
		}
	}
	m.Log.Warn("cannot flush the disks after a block pull", "guest", g.Name, "err", err)
}
