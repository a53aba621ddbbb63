package daemon

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/rates"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/libvirt/running"
)

const (
	// scrapePatience is how long a scrape waits for the sample that it has requested. After that, it reports the previous one.
	scrapePatience = 300 * time.Millisecond
	// maxSampleAge is the age from which a sample is neither reported nor compared. Prometheus looks back as far.
	maxSampleAge = 5 * time.Minute
	// minLimitInterval is the shortest time over which the use of a limit is measured, however often the metrics are read.
	minLimitInterval = time.Second
)

// scrapedGuest is the last sample of a guest.
type scrapedGuest struct {
	api.LoadCounters
	// base is the sample from which the next use of its limits is measured, and load has the last result.
	base api.LoadCounters
	load rates.Guest
}

// scrapedLoad samples the guests when the metrics are read, and never otherwise. The zero value is ready.
type scrapedLoad struct {
	mu      sync.Mutex
	guests  map[string]scrapedGuest // by UUID
	at      time.Time
	sampled chan struct{} // closed at the end of the sample in progress; nil if there is none
}

// read returns the newest counters of the guests that still run on this host.
func (l *scrapedLoad) read(
	ctx context.Context, sample func(context.Context) (map[string]api.LoadCounters, error), observe func() (running.Snapshot, error),
) []scrapedGuest {
	select {
	case <-l.request(context.WithoutCancel(ctx), sample):
		return slices.Collect(maps.Values(l.recent()))
	case <-time.After(scrapePatience):
	}

	now, err := observe()
	tolerate.Log(ctx, "list the running guests", err) // the engine reports that
	var all []scrapedGuest
	for uuid, g := range l.recent() {
		current := now.ByUUID[uuid]
		isSameRun := current.State == "running" && strconv.Itoa(current.ID) == g.Epoch
		if isSameRun {
			all = append(all, g)
		}
	}
	return all
}

// request starts a sample unless one is in progress.
func (l *scrapedLoad) request(ctx context.Context, sample func(context.Context) (map[string]api.LoadCounters, error)) <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.sampled == nil {
		l.sampled = make(chan struct{})
		go func() {
			all, _ := sample(ctx) //nolint:errcheck // each guest that was not read has a problem, which a metric reports
			l.store(all)
		}()
	}
	return l.sampled
}

func (l *scrapedLoad) store(all map[string]api.LoadCounters) {
	previous := l.recent()
	guests := map[string]scrapedGuest{}
	for uuid, counters := range all {
		g := previous[uuid]
		g.LoadCounters = counters
		isTooSoon := counters.Epoch == g.base.Epoch && counters.Time.Sub(g.base.Time).Abs() < minLimitInterval
		if !isTooSoon {
			g.load = rates.Between(g.base, counters)
			g.base = counters
		}
		guests[uuid] = g
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	l.guests = guests
	l.at = time.Now()
	close(l.sampled)
	l.sampled = nil
}

// recent returns the last sample, unless it is too old. Callers must not modify it.
func (l *scrapedLoad) recent() map[string]scrapedGuest {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.at) > maxSampleAge {
		return nil
	}
	return l.guests
}

// guests reports the load of the guests on this host. No label names the host, so that a series continues after a migration.
func (s scrape) guests(all []scrapedGuest) {
	complete := s.gauges("virtlvm_guest_load_complete", "0 if libvirt has not delivered all counters of a running guest.", "guest")
	cpus := s.gauges("virtlvm_guest_cpus", "Virtual processors of a guest.", "guest")
	cpu := newCounter(s, "virtlvm_guest_cpu_seconds_total", "Processor time of a guest, including its emulator.", "guest")
	wait := newCounter(s, "virtlvm_guest_cpu_wait_seconds_total", "Time that its virtual processors have waited for a real one.", "guest")
	memory := s.gauges("virtlvm_guest_memory_resident_bytes", "Memory that a guest occupies on its host.", "guest")
	use := s.gauges("virtlvm_guest_limit_use_ratio", "Largest share of a limit that a guest has used.", "guest", "resource")
	limited := s.gauges("virtlvm_guest_limited", "1 while a limit holds a guest back.", "guest", "resource")
	for _, g := range all {
		name := validLabel(g.Name)
		complete.WithLabelValues(name).Set(flag(g.Problem == ""))
		if g.CPUs > 0 {
			cpus.WithLabelValues(name).Set(float64(g.CPUs))
		}
		if g.CPU != nil {
			cpu.WithLabelValues(name).Add(counted(*g.CPU) / 1e3)
		}
		if g.CPUWait != nil {
			wait.WithLabelValues(name).Add(counted(*g.CPUWait) / 1e3)
		}
		if g.Memory != nil {
			memory.WithLabelValues(name).Set(float64(*g.Memory))
		}
		for resource, share := range g.load.LimitUse {
			use.WithLabelValues(name, resource).Set(share)
			limited.WithLabelValues(name, resource).Set(flag(slices.Contains(g.load.Limited, resource)))
		}
	}
	s.guestDevices(all)
}

// guestDevices gives each device its own series. A sum would decrease when one is detached, which Prometheus takes for a reset.
func (s scrape) guestDevices(all []scrapedGuest) {
	ofDisk := []string{"guest", "disk", "direction"}
	requests := newCounter(s, "virtlvm_guest_disk_requests_total", "Completed requests of a guest to a disk.", ofDisk...)
	transferred := newCounter(s, "virtlvm_guest_disk_bytes_total", "Data of those requests.", ofDisk...)
	took := newCounter(s, "virtlvm_guest_disk_request_seconds_total", "Total duration of those requests.", ofDisk...)
	network := newCounter(s, "virtlvm_guest_network_bytes_total", "Traffic of a guest's interface.", "guest", "mac", "direction")
	for _, g := range all {
		name := validLabel(g.Name)
		for target, disk := range g.Disks {
			for direction, c := range map[string]api.RequestCounters{"read": disk.Read, "write": disk.Write} {
				labels := []string{name, validLabel(target), direction}
				requests.WithLabelValues(labels...).Add(counted(c.Requests))
				transferred.WithLabelValues(labels...).Add(counted(c.Bytes))
				took.WithLabelValues(labels...).Add(counted(c.Time) / 1e6)
			}
		}
		for mac, traffic := range g.Interfaces {
			network.WithLabelValues(name, validLabel(mac), "receive").Add(counted(traffic.In))
			network.WithLabelValues(name, validLabel(mac), "send").Add(counted(traffic.Out))
		}
	}
}

// counted replaces a counter that has overflowed, on which the Prometheus client panics.
func counted(n int64) float64 { return float64(max(n, 0)) }
