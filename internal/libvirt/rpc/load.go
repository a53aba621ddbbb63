package rpc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/digitalocean/go-libvirt"
	"golang.org/x/sync/singleflight"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
)

const (
	queryLoad = "query the load of the guests"
	// forever is how long a reader waits. To give up would not free libvirt's worker, but only let further queries pile up.
	forever = time.Duration(math.MaxInt64)
	// parallelReaders share the guests of one sample.
	parallelReaders = 4
	// maxReaders includes those that earlier samples have left behind. Each occupies one of libvirt's 20 workers.
	maxReaders = 6
	// A guest is suspect if one of its waits has made no progress in this many further looks.
	suspectLooks = 5
	lookPause    = 10 * time.Millisecond
)

// Why a guest has no counters of its disks and interfaces.
const (
	problemHalted  = "its QEMU process is stopped or frozen"
	problemSuspect = "its QEMU or its storage makes no progress"
	problemIdle    = "its QEMU hangs or is idle, and is not asked while others hang"
	problemHung    = "its QEMU or libvirt does not answer"
	problemUnasked = "libvirt has not delivered its counters"
)

// LoadMeter reads the counters of all running guests, and only on request.
//
// Processor time and memory come from the kernel, so every guest has them. Disks and interfaces come from libvirt.
//
// A hung QEMU or a waiting hook blocks the query for its guest, which then occupies one of libvirt's workers even after its client
// has disconnected. So each guest is asked by itself, by one of a few readers with their own connections. A sample leaves a reader
// behind that does not return, and later samples skip its guest without waiting, until libvirt has answered.
//
// The kernel shows most hangs beforehand, so that any number of them leaves the readers to the healthy guests. A halted QEMU is not
// asked. A suspect one, such as one whose LUN completes no request, may only be slow: these are asked last, and one at a time.
// Once other hangs have taken most readers, the rest serve only the guests whose main thread has run since the last sample.
type LoadMeter struct {
	virt *Virt
	// patience bounds a sample. One that makes no progress for a third of it ends early.
	patience time.Duration
	flight   singleflight.Group

	mu         sync.Mutex
	readers    int             // that have not ended
	connecting int             // readers whose connection libvirt has not accepted yet
	awaited    map[string]bool // UUIDs of the guests whose query is in progress
	// awaitsSuspect is set while one of those is suspect.
	awaitsSuspect bool
	// ran has the processor time of each guest's main thread at the last sample, by UUID.
	ran map[string]time.Duration
	// isSlow is set by an answer that has needed more than that third. The next sample then does not end early.
	isSlow bool
}

// LoadMeter returns a meter whose callers wait no longer than patience.
func (v *Virt) LoadMeter(patience time.Duration) *LoadMeter {
	o := v.o
	o.Timeout = forever
	return &LoadMeter{virt: &Virt{o}, patience: patience, awaited: map[string]bool{}}
}

// Read returns the counters by UUID. The map is the caller's, but what its values refer to is shared. A guest that lacks some has a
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
	queue    []meteredGuest // the suspect ones last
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

// note says why a guest lacks counters.
func (s *loadSample) note(g meteredGuest, problem string) {
	c := s.counters[g.UUID]
	c.Problem = problem
	s.counters[g.UUID] = c
}

// survey reads what the kernel knows of the running guests, and returns those that libvirt may be asked about, in that order.
func (s *loadSample) survey(now running.Snapshot) []meteredGuest {
	var guests []meteredGuest
	// In a fixed order, each guest has the same time between two samples.
	for _, uuid := range slices.Sorted(maps.Keys(now.ByUUID)) {
		g := meteredGuest{Guest: now.ByUUID[uuid]}
		if g.State != "running" || g.Alive == running.Gone {
			continue
		}
		var err error
		g.Metering, err = domain.ParseMetering(g.XML)
		g.waits = s.from.Waits(g.PID, g.Devices)
		s.counters[uuid] = g.processCounters(s.from)
		switch {
		case err != nil:
			s.note(g, err.Error())
		case g.waits.IsHalted:
			s.note(g, problemHalted)
		default:
			s.note(g, problemUnasked)
			guests = append(guests, g)
		}
	}

	s.awaitProgress(guests)
	var healthy, suspects []meteredGuest
	for _, g := range guests {
		if !g.isSuspect() {
			healthy = append(healthy, g)
			continue
		}
		s.note(g, problemSuspect)
		suspects = append(suspects, g)
	}
	return append(healthy, suspects...)
}

// awaitProgress drops the waits of the guests that end within a short time, as those of a busy guest do.
func (s *loadSample) awaitProgress(guests []meteredGuest) {
	for range suspectLooks {
		if !slices.ContainsFunc(guests, meteredGuest.isSuspect) {
			return
		}
		time.Sleep(lookPause)
		for i, g := range guests {
			if g.isSuspect() {
				guests[i].waits = s.from.Waits(g.PID, g.Devices).Since(g.waits)
			}
		}
	}
}

func (g meteredGuest) isSuspect() bool { return g.waits.IsPending() }

func (m *LoadMeter) measure(ctx context.Context, from *running.Observer) (map[string]api.LoadCounters, error) {
	deadline := time.After(m.patience)
	now, err := from.Recent()
	if err != nil {
		return nil, fmt.Errorf("cannot %s: %w", queryLoad, err)
	}
	s := &loadSample{from: from, counters: map[string]api.LoadCounters{}, progress: make(chan struct{}, 1)}
	guests := s.survey(now)

	var unreadable error
	for _, file := range now.Unknown {
		unreadable = errors.Join(unreadable, fmt.Errorf("cannot query the load of guest %s: %s", file.Name, file.Reason))
	}
	if len(guests) == 0 { // let an idle libvirt exit
		return s.counters, unreadable
	}
	stall, err := m.begin(ctx, s, guests)
	if err == nil {
		m.await(s, stall, deadline)
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	s.queue = nil // a reader that returns later ends
	return maps.Clone(s.counters), errors.Join(err, s.failure, unreadable)
}

// begin starts the readers of a sample, and returns how long it may make no progress.
func (m *LoadMeter) begin(ctx context.Context, s *loadSample, guests []meteredGuest) (stall time.Duration, _ error) {
	if !m.virt.serving() {
		return 0, api.NewError(api.KindUnreachable, "cannot "+queryLoad+": libvirt is not running")
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.enqueue(s, guests)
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

// enqueue selects the guests to ask. The caller holds the mutex.
func (m *LoadMeter) enqueue(s *loadSample, guests []meteredGuest) {
	areReadersScarce := len(m.awaited) >= parallelReaders
	before := m.ran
	m.ran = map[string]time.Duration{}
	for _, g := range guests {
		m.ran[g.UUID] = g.waits.Ran
		isIdle := g.waits.Ran != 0 && g.waits.Ran == before[g.UUID]
		switch {
		case m.awaited[g.UUID]:
			s.note(g, problemHung)
		case areReadersScarce && isIdle:
			s.note(g, problemIdle)
		default:
			s.queue = append(s.queue, g)
		}
	}
}

// await returns when all readers of a sample have ended, or it has taken too long.
func (m *LoadMeter) await(s *loadSample, stall time.Duration, deadline <-chan time.Time) {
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
func (m *LoadMeter) take(s *loadSample) (g meteredGuest, found bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(s.queue) == 0 {
		return g, false
	}
	g = s.queue[0]
	if g.isSuspect() {
		if m.awaitsSuspect {
			return g, false
		}
		m.awaitsSuspect = true
	}
	s.queue = s.queue[1:]
	m.awaited[g.UUID] = true
	s.note(g, problemHung)
	return g, true
}

func (m *LoadMeter) readGuest(l *libvirt.Libvirt, s *loadSample, g meteredGuest) {
	began := time.Now()
	counters, runs := m.virt.guestCounters(l, s.from, g)

	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.awaited, g.UUID)
	if g.isSuspect() {
		m.awaitsSuspect = false
	}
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
