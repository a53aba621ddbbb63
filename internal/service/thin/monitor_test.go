package thin

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/capacity"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/growth"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/rpc"
	"virtlvm/internal/libvirt/running"
)

const gibibyte = 1 << 30

type fakeImage struct{ size, end, threshold int64 }

// host is libvirt and LVM for one guest. A test holds mu except while it waits.
type host struct {
	mu      sync.Mutex
	t       *testing.T
	monitor *Monitor
	guest   running.Guest
	disk    domain.Disk
	header  storage.Header
	images  map[string]*fakeImage
	top     *fakeImage
	event   func(string, rpc.Allocation)

	down, hung bool // libvirt
	refusal    error

	alarm                                        string
	queries, extensions, pauses, resumes, aborts int
}

func (h *host) lock() func() {
	h.mu.Lock()
	return h.mu.Unlock
}

func (h *host) Allocations(ctx context.Context, _ string) (all []rpc.Allocation, err error) {
	defer h.lock()()
	if h.queries++; h.hung {
		h.mu.Unlock()
		<-ctx.Done()
		h.mu.Lock()
	}
	if h.down || h.hung {
		return nil, errors.New("no answer")
	}
	for name, im := range h.images {
		all = append(all, rpc.Allocation{Node: name, Path: name, End: im.end, Threshold: im.threshold})
	}
	return all, nil
}

func (h *host) SetThreshold(_ context.Context, _, node string, offset int64) error {
	defer h.lock()()
	h.images[node].threshold = offset
	return nil
}

func (h *host) WatchThresholds(_ context.Context, _ func(), exceeded func(string, rpc.Allocation)) {
	defer h.lock()()
	h.event = exceeded
}

func (h *host) ResumeAfterNoSpace(_ context.Context, _ string, ready func(string) bool) (bool, error) {
	defer h.lock()()
	if ready("vda") {
		h.resumes++
		h.enter("running", "unpaused", "none")
	}
	return ready("vda"), nil
}

func (h *host) AbortJob(context.Context, string) error {
	defer h.lock()()
	h.aborts, h.refusal = h.aborts+1, nil
	h.enter("running", "booted", "none")
	return nil
}

func (*host) Writable() []model.Volume {
	return []model.Volume{{VG: "vg", LV: "top"}, {VG: "vg", LV: "copy"}, {VG: "vg", LV: model.ScratchPrefix}}
}

func (h *host) Size(v model.Volume) (int64, error) {
	defer h.lock()()
	return h.images[v.LV].size, nil
}

func (*host) Describe(_ context.Context, v model.Volume) (model.Volume, error) {
	v.VGFree = 1 << 40
	return v, nil
}

func (h *host) Extend(_ context.Context, v model.Volume, size int64) (int64, error) {
	time.Sleep(time.Second)
	defer h.lock()()
	if h.refusal == nil {
		h.extensions++
		h.images[v.LV].size = size
	}
	return size, h.refusal
}

func (h *host) Set(_ string, problems ...*alarm.Problem) {
	defer h.lock()()
	h.alarm = ""
	for _, a := range alarm.Render("kvm-a", problems...) {
		h.alarm = alarm.Line(a)
	}
}

func (*host) Event(_, _, _ string) {}

func (h *host) enter(state, reason, job string) {
	h.guest.State, h.guest.Reason, h.guest.Job.Async = state, reason, job
	h.guest.XML = fmt.Appendf(nil, "<s><domain><memory>4194304</memory><driver type='%s'/></domain></s>", h.disk.Source.Format)
	h.monitor.Update(h.t.Context(), running.Snapshot{ByUUID: map[string]running.Guest{"id": h.guest}})
}

func (h *host) start() {
	h.enter("running", "booted", "none")
	h.wait(time.Minute + time.Second)
}

func (h *host) wait(d time.Duration) {
	h.mu.Unlock()
	defer h.mu.Lock()
	time.Sleep(d)
	synctest.Wait()
}

func (h *host) write(n int64) {
	if h.top.end += n; h.top.threshold > 0 && h.top.end > h.top.threshold {
		if h.top.threshold = 0; !h.down {
			h.event("id", rpc.Allocation{Path: "top", End: h.top.end})
		}
	}
	if h.top.end > h.top.size {
		h.pauses++
		h.enter("paused", "ioerror", h.guest.Job.Async)
	}
}

// scenario runs a test in virtual time, with a new thin volume of 100 GiB.
func scenario(t *testing.T, name string, test func(*testing.T, *host)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			top := &fakeImage{size: 516 * mebibyte, end: mebibyte}
			h := &host{
				t: t, top: top, images: map[string]*fakeImage{"top": top}, header: storage.Header{Size: 100 * gibibyte},
				guest: running.Guest{Name: "vm1", UUID: "id", Alive: running.Alive},
				disk:  domain.Disk{Target: "vda", Role: model.RoleWritable, Source: domain.Source{Path: "top", Format: "qcow2"}},
			}
			h.monitor = &Monitor{
				Libvirt: h, AbortMigration: h.AbortJob, Volumes: h, Health: h, Log: slog.New(slog.DiscardHandler),
				Policy: func() capacity.Policy { return capacity.Policy{} },
				Resolve: func(s domain.Source) (domain.Ref, bool, error) {
					return domain.Ref{VG: "vg", LV: s.Path}, s.Path != "file", nil
				},
				Status: func(running.Guest) (*domain.Domain, error) { return &domain.Domain{Disks: []domain.Disk{h.disk}}, nil },
				Header: func(context.Context, model.Volume) (storage.Header, error) {
					defer h.lock()()
					return h.header, nil
				},
				Usage: func(_ context.Context, v model.Volume) (storage.Usage, error) {
					defer h.lock()()
					return storage.Usage{End: min(h.images[v.LV].end, h.images[v.LV].size)}, nil
				},
			}
			defer h.lock()()
			test(t, h)
			h.monitor.Update(t.Context(), running.Snapshot{})
			h.wait(time.Minute)
			assert.Empty(t, h.alarm, "after the guest has stopped")
			assert.Nil(t, h.monitor.unsubscribe)
		})
	})
}

func TestGrowth(t *testing.T) {
	for _, rate := range []int64{1, 30, 300} {
		scenario(t, fmt.Sprint(rate, " MiB per second"), func(t *testing.T, h *host) {
			h.start()
			assert.Zero(t, h.extensions, "while idle")
			for h.extensions < 10 && h.pauses == 0 {
				h.write(rate * mebibyte / 10)
				h.wait(time.Second / 10)
			}
			assert.Zero(t, h.pauses)
			assert.Less(t, h.top.size-h.top.end, gibibyte+20*rate*mebibyte)
			assert.Greater(t, h.top.size-h.top.end, 4*rate*mebibyte)
		})
	}
	scenario(t, "an event does not wait for a query", func(t *testing.T, h *host) {
		h.start()
		h.hung = true
		h.enter("paused", "saving", "snapshot")
		h.wait(time.Second)
		h.write(200 * mebibyte)
		h.wait(time.Second)
		assert.Greater(t, h.top.size, int64(4*gibibyte), "room for the guest's memory")
	})
	scenario(t, "without libvirt", func(t *testing.T, h *host) {
		h.start()
		h.down = true
		h.write(130 * mebibyte)
		h.write(10 * mebibyte)
		h.wait(time.Minute)
		assert.Equal(t, 1, h.extensions)
		h.down = false
		h.wait(busyPoll)
		assert.Greater(t, h.top.threshold, h.top.end)
	})
	scenario(t, "a mirror gets room for the data to copy", func(t *testing.T, h *host) {
		h.top.size, h.top.end = 9*gibibyte, 8*gibibyte
		h.start()
		h.images["copy"], h.disk.Mirror = &fakeImage{size: gibibyte, end: mebibyte}, &domain.Source{Path: "copy", Format: "qcow2"}
		h.start()
		assert.Equal(t, 1, h.extensions)
		assert.GreaterOrEqual(t, h.images["copy"].threshold, h.top.end)
	})
	scenario(t, "the limit allows for internal snapshots", func(t *testing.T, h *host) {
		h.start()
		h.write(300 * gibibyte)
		h.wait(time.Minute)
		assert.Zero(t, h.extensions+h.resumes)
		assert.Contains(t, h.alarm, "growth limit")
		h.header.Snapshots = 2
		h.wait(time.Minute)
		assert.Equal(t, 1, h.resumes)
	})
	for _, s := range []domain.Source{{Path: "top", Format: "raw"}, {Path: "file", Format: "qcow2"}, {Path: "foreign", Format: "qcow2"}} {
		scenario(t, "unmonitored "+s.Path, func(t *testing.T, h *host) {
			h.disk.Source = s
			h.start()
			assert.Zero(t, h.queries)
			assert.Equal(t, s.Format == "raw", h.event == nil)
		})
	}
}

func TestFaults(t *testing.T) {
	scenario(t, "full volume group", func(t *testing.T, h *host) {
		h.refusal = errors.New("vg is full")
		h.write(516 * mebibyte) // before the monitor has seen the guest, as after a restart
		h.wait(time.Hour)
		assert.Equal(t, "ALARM: guest vm1 is paused until there is space: cannot extend vg/top: vg is full", h.alarm)
		assert.Zero(t, h.resumes)
		h.refusal = nil
		h.wait(10 * time.Second)
		assert.Equal(t, 1, h.resumes)
		assert.Empty(t, h.alarm)
	})
	scenario(t, "a thick volume needs no alarm", func(t *testing.T, h *host) {
		h.header.Size, h.top.end, h.refusal = 512*mebibyte, 512*mebibyte, growth.ErrDestination
		h.enter("running", "booted", "migration out")
		h.wait(time.Minute)
		assert.Empty(t, h.alarm)
		assert.Zero(t, h.aborts)
	})
	scenario(t, "paused by the user", func(t *testing.T, h *host) {
		h.top.end = h.top.size
		h.enter("paused", "user", "none")
		h.wait(time.Minute)
		assert.Equal(t, 1, h.extensions)
		assert.Zero(t, h.resumes)
	})
	scenario(t, "ENOSPC from the array", func(t *testing.T, h *host) {
		for range 50 {
			h.enter("paused", "ioerror", "none")
			h.wait(time.Second)
		}
		assert.Equal(t, 2, h.resumes)
		assert.Zero(t, h.extensions)
	})
	withSpace := func(vg capacity.Group) func(*host) {
		return func(h *host) {
			h.monitor.Space = func(context.Context, string) (capacity.Group, error) { return vg, nil }
		}
	}
	for name, starve := range map[string]func(*host){
		"scratch volume cannot grow":              func(h *host) { h.refusal = errors.New("full") },
		"scratch volume spares the last space":    withSpace(capacity.Group{Free: 600 * mebibyte}),
		"scratch volumes share half of the space": withSpace(capacity.Group{Free: 100 << 30, Scratch: 100 << 30}),
		"scratch volume spares the reserve": withSpace(capacity.Group{
			Policy: capacity.Policy{ReservePercent: 10}, Size: 1 << 40, Free: 100 << 30, Growth: 1 << 40,
		}),
	} {
		scenario(t, name, func(t *testing.T, h *host) {
			h.disk.Role, h.disk.Source.Path, h.images[model.ScratchPrefix] = model.RoleMirror, model.ScratchPrefix, h.top
			starve(h)
			h.enter("running", "booted", "backup")
			h.wait(time.Minute)
			assert.Zero(t, h.aborts)
			h.top.end = 200 * mebibyte
			h.wait(time.Minute)
			assert.Equal(t, 1, h.aborts)
		})
	}
	scenario(t, "unreachable destination", func(t *testing.T, h *host) {
		h.top.end, h.refusal = h.top.size, growth.ErrDestination
		h.enter("running", "booted", "migration out")
		h.wait(time.Minute)
		assert.Equal(t, 1, h.aborts)
		assert.Equal(t, 1, h.extensions)
	})
	scenario(t, "an incoming guest is left to the source", func(t *testing.T, h *host) {
		h.top.end = h.top.size
		h.enter("paused", "migrating", "migration in")
		h.wait(time.Minute)
		assert.Zero(t, h.queries+h.extensions)
	})
}

func TestPollsFollowWrites(t *testing.T) {
	scenario(t, "polling detects a missed threshold event within the idle interval", func(t *testing.T, h *host) {
		h.monitor.Written = func(int) (uint64, error) {
			defer h.lock()()
			return uint64(h.top.end), nil
		}
		h.start()
		queries := h.queries
		h.wait(2 * time.Minute)
		assert.Equal(t, queries, h.queries, "the guest has written nothing")

		extensions := h.extensions
		h.top.end = h.top.size - mebibyte
		h.wait(idlePoll + 2*time.Second)
		assert.Greater(t, h.extensions, extensions)
	})
}
