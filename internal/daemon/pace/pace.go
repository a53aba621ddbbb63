// Package pace slows down a guest that writes faster than a command's block job copies, so that the job ends. It stores
// nothing: a limit is lifted whenever it is seen on a disk without a job.
package pace

import (
	"bytes"
	"cmp"
	"context"
	"encoding/xml"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"libvirt.org/go/libvirtxml"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/rpc"
	"virtlvm/internal/libvirt/running"
)

const (
	interval = 5 * time.Second
	// granule is what a mirror copies for each scattered write.
	granule = 64 << 10
)

// Libvirt is the part of rpc.Virt that a Pacer uses.
type Libvirt interface {
	BlockJob(ctx context.Context, uuid, target string) (rpc.BlockJob, error)
	LimitWrites(ctx context.Context, uuid, target string, bytes, requests int64) error
}

// Pacer runs a worker for each disk that has a mirror or a limit.
type Pacer struct {
	Libvirt Libvirt
	// Commanded reports whether a command works on a guest. Jobs that virsh has started are left alone.
	Commanded func(ctx context.Context, uuid string) bool
	Event     func(kind, subject, text string)
	Log       *slog.Logger

	mu      sync.Mutex
	workers map[disk]context.CancelFunc
}

type disk struct {
	uuid, guest, target string
	mirrored            bool
}

// Update starts and stops workers according to an observation of the guests. They run until ctx ends.
func (p *Pacer) Update(ctx context.Context, s running.Snapshot) {
	p.mu.Lock()
	defer p.mu.Unlock()
	next := map[disk]context.CancelFunc{}
	for _, g := range s.ByUUID {
		for _, d := range disksOf(g) {
			if next[d] = p.workers[d]; next[d] == nil {
				working, stop := context.WithCancel(ctx)
				next[d] = stop
				go p.work(working, d)
			}
		}
	}
	for d, stop := range p.workers {
		if next[d] == nil {
			stop()
		}
	}
	p.workers = next
}

func disksOf(g running.Guest) (all []disk) {
	if g.Alive == running.Gone || !g.BlockJobs && !bytes.Contains(g.XML, []byte(rpc.WriteLimitGroup)) {
		return nil
	}
	var status struct {
		Disks []struct {
			Target libvirtxml.DomainDiskTarget `xml:"target"`
			Mirror *struct{}                   `xml:"mirror"`
			Group  string                      `xml:"iotune>group_name"`
		} `xml:"domain>devices>disk"`
	}
	_ = xml.Unmarshal(g.XML, &status) // the engine reports an unreadable status file
	for _, d := range status.Disks {
		if d.Mirror != nil || strings.HasPrefix(d.Group, rpc.WriteLimitGroup) {
			all = append(all, disk{g.UUID, g.Name, d.Target.Dev, d.Mirror != nil})
		}
	}
	return all
}

func (p *Pacer) work(ctx context.Context, d disk) {
	var t trend
	for {
		var err error
		if d.mirrored {
			err = p.adjust(ctx, d, &t)
		} else {
			err = p.Libvirt.LimitWrites(ctx, d.uuid, d.target, 0, 0)
		}
		if err != nil && ctx.Err() == nil {
			p.Log.Warn("cannot change the write limit of a disk; retrying", "guest", d.guest, "disk", d.target, "err", err)
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(interval):
		}
	}
}

func (p *Pacer) adjust(ctx context.Context, d disk, t *trend) error {
	job, _ := p.Libvirt.BlockJob(ctx, d.uuid, d.target) // the command reports a libvirt that does not respond
	limit := t.observe(time.Now(), job)
	if limit == t.limit || !p.Commanded(ctx, d.uuid) {
		return nil
	}
	if err := p.Libvirt.LimitWrites(ctx, d.uuid, d.target, limit, limit/granule); err != nil {
		return err
	}
	if t.limit == 0 {
		p.Event(api.EventGuest, d.guest, fmt.Sprintf("guest %s writes to disk %s faster than its block job copies; until the job ends, its writes are limited, at first to %s and %d requests per second",
			d.guest, d.target, api.FormatSize(limit), limit/granule))
	}
	t.limit = limit
	return nil
}

// trend compares what a job copies with what the guest adds to it.
type trend struct {
	last    rpc.BlockJob
	at      time.Time
	stalled bool  // in the last interval
	limit   int64 // bytes per second, or 0
}

// observe returns the limit that the guest needs. A write adds at most its size and one granule on average, so with a third
// of the job's rate for each, a third remains for the backlog.
func (t *trend) observe(now time.Time, job rpc.BlockJob) int64 {
	copied, added, elapsed, known := job.Done-t.last.Done, job.End-t.last.End, now.Sub(t.at), t.last.Done > 0
	if t.last, t.at = job, now; !known || copied <= 0 || elapsed <= 0 { // no limit helps a target that hangs
		return t.limit
	}
	rate, before := int64(float64(copied)/elapsed.Seconds()), t.stalled
	t.stalled = added > copied/4*3 && job.End-job.Done > rate/4
	if wanted := max(rate/3, 2*granule); t.stalled && before {
		return min(wanted, cmp.Or(max(t.limit/2, min(t.limit, 2*granule)), wanted))
	} else if t.limit > 0 && !t.stalled && wanted > 2*t.limit { // the storage has become faster
		return 2 * t.limit
	}
	return t.limit
}
