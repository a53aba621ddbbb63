// Package pace slows down a guest that writes faster than a command's block job copies, so that the job ends. It stores
// nothing: a limit is lifted whenever it is seen on a disk without a job.
//
// QEMU's write-blocking mirror (libvirt's "synchronous writes") is no alternative. When such a job is cancelled or fails,
// mirror_run frees a bitmap that the guest's pending writes still use, and QEMU crashes (7.2 and 10.0).
package pace

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/wait"
	"virtlvm/internal/libvirt/rpc"
	"virtlvm/internal/libvirt/running"
)

const interval = 5 * time.Second

// Libvirt is the part of rpc.Virt that a Pacer uses.
type Libvirt interface {
	BlockJob(ctx context.Context, uuid, target string) (rpc.BlockJob, error)
	LimitWrites(ctx context.Context, uuid, target string, bytes, requests int64) error
	LimitMigratingWrites(ctx context.Context, uuid, target, device string, bytes, requests int64) error
	LimitedDisks(ctx context.Context, uuid string) ([]string, error)
}

// Pacer runs a worker for each disk that has a mirror or a limit.
type Pacer struct {
	Libvirt Libvirt
	// Commanded reports whether a command works on a guest. Jobs that virsh has started are left alone.
	Commanded func(ctx context.Context, uuid string) bool
	Event     func(kind, subject, text string)
	Log       *slog.Logger

	mu      sync.Mutex
	workers map[disk]*worker
}

type worker struct {
	disk
	stop  context.CancelFunc
	ready atomic.Bool
}

// Update starts and stops workers according to an observation of the guests. They run until ctx ends.
func (p *Pacer) Update(ctx context.Context, s running.Snapshot) {
	p.mu.Lock()
	defer p.mu.Unlock()
	next := map[disk]*worker{}
	for _, g := range s.ByUUID {
		for d, ready := range disksOf(g) {
			if next[d] = p.workers[d]; next[d] == nil {
				working, stop := context.WithCancel(ctx)
				next[d] = &worker{disk: d, stop: stop}
				go p.work(working, next[d])
			}
			next[d].ready.Store(ready)
		}
	}
	for d, w := range p.workers {
		if next[d] == nil {
			w.stop()
		}
	}
	p.workers = next
}

func (p *Pacer) work(ctx context.Context, w *worker) {
	var t trend
	for first := true; ; first = false {
		var err error
		switch {
		case w.mirrored:
			err = p.adjust(ctx, w, &t)
		case w.target != "":
			err = p.Libvirt.LimitWrites(ctx, w.uuid, w.target, 0, 0)
		default: // twice, because the last call of a stopped worker may arrive late
			if err = p.liftAll(ctx, w.uuid); err == nil && !first {
				return
			}
		}
		if err != nil && ctx.Err() == nil {
			p.Log.Warn("cannot change the write limit of a disk; retrying", "guest", w.guest, "disk", w.target, "err", err)
		}
		if !wait.Sleep(ctx, interval) {
			return
		}
	}
}

func (p *Pacer) liftAll(ctx context.Context, uuid string) error {
	targets, err := p.Libvirt.LimitedDisks(ctx, uuid)
	for _, target := range targets {
		err = errors.Join(err, p.Libvirt.LimitWrites(ctx, uuid, target, 0, 0))
	}
	return err
}

func (p *Pacer) limit(ctx context.Context, d disk, bytes int64) error {
	if d.device != "" {
		return p.Libvirt.LimitMigratingWrites(ctx, d.uuid, d.target, d.device, bytes, bytes/granule)
	}
	return p.Libvirt.LimitWrites(ctx, d.uuid, d.target, bytes, bytes/granule)
}

func (p *Pacer) adjust(ctx context.Context, w *worker, t *trend) error {
	job, _ := p.Libvirt.BlockJob(ctx, w.uuid, w.target) //nolint:errcheck // the command reports a libvirt that does not respond
	limit := t.observe(time.Now(), job, w.ready.Load())
	if limit == t.limit || limit > 0 && !p.Commanded(ctx, w.uuid) {
		return nil
	}
	if err := p.limit(ctx, w.disk, limit); err != nil {
		return err
	}
	if t.limit == 0 {
		p.Event(api.EventGuest, w.guest, fmt.Sprintf("guest %s writes to disk %s faster than its block job copies; its writes are limited for as long as that is needed, at first to %s and %d requests per second",
			w.guest, w.target, api.FormatSize(limit), limit/granule))
	}
	t.limit = limit
	return nil
}
