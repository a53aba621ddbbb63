package rpc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/digitalocean/go-libvirt"
	"golang.org/x/sync/singleflight"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/running"
)

const (
	queryLoad = "query the load of the guests"
	// stalledLoadTimeout is how long an unanswered query prevents the next one for the same guest.
	stalledLoadTimeout = 10 * time.Minute
	// parallelReaders share the guests of one sample.
	parallelReaders = 4
	// maxReaders includes those that earlier samples have left behind. Each occupies one of libvirt's 20 workers.
	maxReaders = 6
)

// Why a guest has no counters.
const (
	problemHung    = "its QEMU or libvirt does not answer"
	problemUnasked = "libvirt has not delivered its counters"
)

// LoadMeter reads the counters of all running guests, and only on request.
//
// A hung QEMU or a waiting hook blocks the query for its guest, which then occupies one of libvirt's workers even after its client
// has disconnected. So each guest is asked by itself, by one of a few readers with their own connections. A sample leaves a reader
// behind that does not return, and later samples omit its guest without waiting, until libvirt has answered.
type LoadMeter struct {
	virt *Virt
	// patience bounds a sample. One that makes no progress for a third of it ends early.
	patience time.Duration
	flight   singleflight.Group

	mu         sync.Mutex
	readers    int             // that have not ended
	connecting int             // readers whose connection libvirt has not accepted yet
	awaited    map[string]bool // UUIDs of the guests whose query is in progress
	// isSlow is set by an answer that has needed more than that third. The next sample then does not end early.
	isSlow bool
}

// LoadMeter returns a meter whose callers wait no longer than patience.
func (v *Virt) LoadMeter(patience time.Duration) *LoadMeter {
	o := v.o
	o.Timeout = stalledLoadTimeout
	return &LoadMeter{virt: &Virt{o}, patience: patience, awaited: map[string]bool{}}
}

// Read returns the counters by UUID. The map is the caller's, but what its values refer to is shared. A guest that was not read has a
// problem, and the error is about the whole host. Read omits paused guests, so a migrating guest appears on only one host. It does
// not start a libvirt daemon that has been stopped.
func (m *LoadMeter) Read(ctx context.Context, from *running.Observer) (map[string]api.LoadCounters, error) {
	answer := m.flight.DoChan("", func() (any, error) { return m.measure(context.WithoutCancel(ctx), from) })
	select {
	case a := <-answer:
		all, _ := a.Val.(map[string]api.LoadCounters)
		return maps.Clone(all), a.Err
	case <-ctx.Done():
		return nil, explain(queryLoad, ctx.Err())
	}
}

// loadSample is the work of one measurement. The meter's mutex guards its fields.
type loadSample struct {
	from     *running.Observer
	queue    []running.Guest
	counters map[string]api.LoadCounters
	readers  int // that have not ended
	failure  error
	// progress is signalled after each guest, and at the end of each reader.
	progress chan struct{}
}

func (s *loadSample) signal() {
	select {
	case s.progress <- struct{}{}:
	default:
	}
}

func (m *LoadMeter) measure(ctx context.Context, from *running.Observer) (map[string]api.LoadCounters, error) {
	now, err := from.Recent()
	if err != nil {
		return nil, fmt.Errorf("cannot %s: %w", queryLoad, err)
	}
	s := &loadSample{from: from, counters: map[string]api.LoadCounters{}, progress: make(chan struct{}, 1)}
	var guests []running.Guest
	for uuid, g := range now.ByUUID {
		if g.State == "running" && g.Alive != running.Gone {
			guests = append(guests, g)
			s.counters[uuid] = unmeasured(g, problemUnasked)
		}
	}
	// In a fixed order, each guest has the same time between two samples.
	slices.SortFunc(guests, func(a, b running.Guest) int { return cmp.Compare(a.UUID, b.UUID) })

	var unreadable error
	for _, file := range now.Unknown {
		unreadable = errors.Join(unreadable, fmt.Errorf("cannot query the load of guest %s: %s", file.Name, file.Reason))
	}
	if len(guests) == 0 { // let an idle libvirt exit
		return nil, unreadable
	}
	stall, err := m.begin(ctx, s, guests)
	if err == nil {
		m.await(s, stall)
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	s.queue = nil // a reader that returns later ends
	return maps.Clone(s.counters), errors.Join(err, s.failure, unreadable)
}

// begin starts the readers of a sample, and returns how long it may make no progress.
func (m *LoadMeter) begin(ctx context.Context, s *loadSample, guests []running.Guest) (stall time.Duration, _ error) {
	if !m.virt.serving() {
		return 0, api.NewError(api.KindUnreachable, "cannot "+queryLoad+": libvirt is not running")
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, g := range guests {
		if m.awaited[g.UUID] {
			s.counters[g.UUID] = unmeasured(g, problemHung)
			continue
		}
		s.queue = append(s.queue, g)
	}
	if m.connecting > 0 || m.readers == maxReaders {
		return 0, explain(queryLoad, context.DeadlineExceeded)
	}

	s.readers = min(parallelReaders, maxReaders-m.readers, len(s.queue))
	m.readers += s.readers
	m.connecting += s.readers
	for range s.readers {
		go m.runReader(ctx, s)
	}
	if m.isSlow {
		m.isSlow = false
		return m.patience, nil
	}
	return m.patience / 3, nil
}

// await returns when all readers of a sample have ended, or it has taken too long.
func (m *LoadMeter) await(s *loadSample, stall time.Duration) {
	deadline := time.After(m.patience)
	for m.hasReaders(s) {
		select {
		case <-s.progress:
		case <-time.After(stall):
			return
		case <-deadline:
			return
		}
	}
}

func (m *LoadMeter) hasReaders(s *loadSample) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return s.readers > 0
}

// runReader connects to libvirt, and reads guests until the sample has no more.
func (m *LoadMeter) runReader(ctx context.Context, s *loadSample) {
	began := time.Now()
	var once sync.Once
	endConnecting := func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.connecting--
		m.noteDuration(time.Since(began))
	}
	_, err := call(ctx, m.virt, queryLoad, readSockets, func(l *libvirt.Libvirt) (struct{}, error) {
		once.Do(endConnecting)
		for g, found := m.take(s); found; g, found = m.take(s) {
			m.readGuest(l, s, g)
		}
		return struct{}{}, nil
	})
	once.Do(endConnecting)

	m.mu.Lock()
	defer m.mu.Unlock()
	m.readers--
	s.readers--
	s.failure = cmp.Or(s.failure, err)
	s.signal()
}

// take removes the next guest from the queue. It counts as hung until it has been read.
func (m *LoadMeter) take(s *loadSample) (g running.Guest, found bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(s.queue) == 0 {
		return g, false
	}
	g = s.queue[0]
	s.queue = s.queue[1:]
	m.awaited[g.UUID] = true
	s.counters[g.UUID] = unmeasured(g, problemHung)
	return g, true
}

func (m *LoadMeter) readGuest(l *libvirt.Libvirt, s *loadSample, g running.Guest) {
	began := time.Now()
	counters, runs := m.virt.guestCounters(l, s.from, g)

	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.awaited, g.UUID)
	m.noteDuration(time.Since(began))
	s.counters[g.UUID] = counters
	if !runs {
		delete(s.counters, g.UUID)
	}
	s.signal()
}

// noteDuration tells a slow libvirt from a hung one. The caller holds the mutex.
func (m *LoadMeter) noteDuration(took time.Duration) {
	if took > m.patience/3 && took < m.patience {
		m.isSlow = true
	}
}
