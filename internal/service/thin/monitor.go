// Package thin extends the qcow2 volumes of running guests before they fill up, and resumes guests that ran out of
// space. It also extends the thin volumes of `virtlvm run`. It stores nothing. See docs/development/thin.md.
package thin

import (
	"bytes"
	"context"
	"log/slog"
	"sync"

	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/capacity"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/rpc"
	"virtlvm/internal/libvirt/running"
)

// Libvirt is the part of rpc.Virt that the monitor uses.
type Libvirt interface {
	Allocations(ctx context.Context, guest string) ([]rpc.Allocation, error)
	SetThreshold(ctx context.Context, guest, node string, offset int64) error
	WatchThresholds(ctx context.Context, connected func(), exceeded func(guest string, a rpc.Allocation))
	ResumeAfterNoSpace(ctx context.Context, guest string, ready func(disk string) bool) (bool, error)
	AbortJob(ctx context.Context, guest string) error
}

// Volumes is implemented by growth.Extender.
type Volumes interface {
	Writable() []model.Volume
	Size(model.Volume) (int64, error)
	Describe(context.Context, model.Volume) (model.Volume, error)
	Extend(ctx context.Context, v model.Volume, size int64) (int64, error)
}

// Health is implemented by health.Board.
type Health interface {
	Set(topic string, problems ...*alarm.Problem)
	Event(kind, subject, text string)
}

// Monitor runs one worker for each guest that writes to a qcow2 volume. Without such guests it has no goroutine and no
// connection to libvirt.
type Monitor struct {
	Libvirt Libvirt
	Volumes Volumes
	Health  Health
	Log     *slog.Logger
	Policy  func() capacity.Policy
	Free    func(vg string) int64 // bytes, without I/O; optional
	// Space reads the capacity of a VG, which limits its scratch volumes. It is optional.
	Space   func(ctx context.Context, vg string) (capacity.Group, error)
	Resolve func(domain.Source) (domain.Ref, bool, error)
	Status  func(running.Guest) (*domain.Domain, error) // parses the status file
	Header  func(context.Context, model.Volume) (storage.Header, error)
	Usage   func(context.Context, model.Volume) (storage.Usage, error)
	// AbortMigration is that of migration.Monitor.
	AbortMigration func(ctx context.Context, uuid string) error
	// Written is running.Observer.Written. Without it, a guest that writes nothing is queried too.
	Written func(pid int) (uint64, error)

	scratch     sync.Mutex // orders the extensions of scratch volumes
	mu          sync.Mutex
	workers     map[string]*worker // by guest UUID
	unsubscribe context.CancelFunc // nil without workers
}

// Update starts, notifies and stops workers according to an observation of the guests. They run until ctx ends.
func (m *Monitor) Update(ctx context.Context, s running.Snapshot) {
	m.mu.Lock()
	defer m.mu.Unlock()
	next := map[string]*worker{}
	for uuid, w := range m.workers {
		if g, listed := s.ByUUID[uuid]; s.Liveness(uuid, w.name) == running.Gone || listed && g.PID != w.pid {
			w.stop()
		} else {
			next[uuid] = w
		}
	}
	m.workers = next
	for _, g := range s.ByUUID {
		if g.Alive != running.Gone && (next[g.UUID] != nil || bytes.Contains(g.XML, []byte("'qcow2'"))) {
			m.follow(ctx, g)
		}
	}
	switch {
	case len(next) > 0 && m.unsubscribe == nil:
		ctx, m.unsubscribe = context.WithCancel(ctx)
		go m.Libvirt.WatchThresholds(ctx, m.wakeAll, m.exceeded)
	case len(next) == 0 && m.unsubscribe != nil:
		m.unsubscribe()
		m.unsubscribe = nil
	}
}

func (m *Monitor) follow(ctx context.Context, g running.Guest) {
	d, err := m.Status(g)
	if err != nil {
		return // the engine reports it, and a worker continues with the disks that it knows
	}
	now, w := view{Guest: g, layers: writtenLayers(d)}, m.workers[g.UUID]
	switch {
	case len(now.layers) > 0 && w != nil:
		w.update(now)
	case len(now.layers) > 0:
		m.workers[g.UUID] = startWorker(ctx, m, now)
	case w != nil:
		w.stop()
		delete(m.workers, g.UUID)
	}
}

func (m *Monitor) wakeAll() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, w := range m.workers {
		w.wake.Set()
	}
}

func (m *Monitor) exceeded(guest string, a rpc.Allocation) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if w := m.workers[guest]; w != nil {
		w.exceeded(a)
	}
}
