package monitor

import (
	"crypto/rand"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/cluster/clusterlog"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/libvirt/rpc"
	"virtlvm/internal/libvirt/running"
)

const (
	// A panic or watchdog event is an alarm for mishapLife, so that a guest in a loop of resets has only one. If its QEMU
	// ends, leastMishapLife applies, within which the alarm is sent.
	mishapLife      = 10 * time.Minute
	leastMishapLife = 80 * time.Second
	// crashWindow is how long before the end of a guest its cause is looked for.
	crashWindow = 2 * time.Minute
)

// Mishaps remembers the latest panic or watchdog event of each guest. It is safe for concurrent use.
type Mishaps struct {
	Now func() time.Time
	// Crash is crash.Finder.Since.
	Crash func(guest string, since time.Time) string
	// Record stores an entry in the log of the cluster.
	Record func(api.LogEntry)

	mu   sync.Mutex
	last map[string]Mishap // by UUID
}

// Mishap is an event, and what has been done about it.
type Mishap struct {
	rpc.Mishap
	At         time.Time
	Handled    bool
	screenshot string // path
	// isOver is set when its run has ended, and hasEnded if that was due to it.
	isOver, hasEnded bool
}

// Add records an event.
func (ms *Mishaps) Add(m rpc.Mishap) {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	switch last, known := ms.last[m.UUID]; {
	case m.Rebooted && known:
		last.Dumping = false
		ms.last[m.UUID] = last
	case !m.Rebooted && m.Watchdog != "pause": // the state of the guest shows a pause for as long as it lasts
		ms.put(Mishap{Mishap: m})
		ms.log(m)
	}
}

// Handle records that a guest is being restarted or resumed, and the path of its screenshot, if any.
func (ms *Mishaps) Handle(m rpc.Mishap, screenshot string) {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	if last, known := ms.last[m.UUID]; !known || last.ID != m.ID || last.Handled { // otherwise Add has logged it
		ms.log(m)
	}
	ms.put(Mishap{Mishap: m, Handled: true, screenshot: screenshot})
}

func (ms *Mishaps) log(m rpc.Mishap) {
	if isTest(m.Guest) {
		return
	}
	text := "the operating system of " + m.Guest + " has crashed"
	if m.Watchdog != "" {
		text = m.Guest + " has hung, and its watchdog has fired with the action " + m.Watchdog
	}
	entry := guestEvent(api.LogGuestCrashed, m.Guest, m.UUID, text)
	entry.ID = clusterlog.Mishap + rand.Text()
	ms.Record(entry)
}

func guestEvent(eventType, guest, uuid, text string) api.LogEntry {
	return api.LogEntry{
		Type: eventType, Event: true, Object: guest, Guests: []string{guest}, UUIDs: map[string]string{guest: uuid}, Detail: text,
	}
}

// HasEnded reports whether an event has caused the end of a guest that Ending has last been given.
func (ms *Mishaps) HasEnded(uuid string) bool {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	return ms.last[uuid].hasEnded
}

func (ms *Mishaps) put(m Mishap) {
	if ms.last == nil {
		ms.last = map[string]Mishap{}
	}
	if m.At = ms.Now(); !isTest(m.Guest) {
		ms.last[m.UUID] = m
	}
}

// Of returns the latest event in the present run of a guest, or the zero Mishap.
func (ms *Mishaps) Of(g running.Guest) Mishap {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	if m := ms.last[g.UUID]; m.ID == g.ID {
		return m
	}
	return Mishap{}
}

func (ms *Mishaps) recent(guests []running.Guest) (all []*alarm.Problem) {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	for _, uuid := range slices.Sorted(maps.Keys(ms.last)) {
		m, life := ms.last[uuid], leastMishapLife
		runs := slices.ContainsFunc(guests, func(g running.Guest) bool { return g.UUID == uuid && g.ID == m.ID })
		if runs {
			life = mishapLife
		}
		about := alarm.About{Guest: m.Guest, Detail: "at " + m.At.UTC().Format(time.DateTime) + " UTC"}
		if m.Watchdog != "" {
			about.Detail += ", with the action " + m.Watchdog
		}
		if m.screenshot != "" {
			about.Detail += "; its screen is in " + m.screenshot
		}
		switch {
		case ms.Now().Sub(m.At) > life && (!runs || !m.Dumping): // it is down until it has rebooted
			delete(ms.last, uuid)
		case m.Watchdog != "":
			all = append(all, alarm.Watchdog.Raise(about))
		default:
			all = append(all, alarm.Panicked.Raise(about))
		}
	}
	return all
}

// Ending serves lifecycle.EndingFunc. libvirt can take the stop by a watchdog for a shutdown, and before 10.5 gives no reason.
func (ms *Mishaps) Ending(uuid, guest, reason string) (corrected, failure string) {
	ms.mu.Lock()
	m := ms.last[uuid]
	ms.mu.Unlock()
	corrected, failure = ms.explain(m, guest, reason)

	ms.mu.Lock()
	defer ms.mu.Unlock()
	if last, isKnown := ms.last[uuid]; isKnown {
		last.isOver = true
		last.hasEnded = failure == endByWatchdog || failure == endByPanic
		ms.last[uuid] = last
	}
	return corrected, failure
}

// The failures that an event causes.
const (
	endByWatchdog = "its watchdog has stopped it"
	endByPanic    = "its operating system has crashed"
)

func (ms *Mishaps) explain(m Mishap, guest, reason string) (corrected, failure string) {
	const crashed = registration.EndCrashed
	recent := !m.isOver && ms.Now().Sub(m.At) < crashWindow
	unstated := reason == "" || reason == "-"
	if recent && (m.Watchdog == "poweroff" || m.Watchdog == "shutdown") && (unstated || reason == "shutdown" || reason == crashed) {
		return crashed, endByWatchdog
	}
	if !unstated && reason != crashed {
		return reason, ""
	}
	switch line := ms.Crash(guest, ms.Now().Add(-crashWindow)); {
	case line == "" && unstated:
		return reason, ""
	case recent && m.Watchdog == "":
		return reason, endByPanic
	case line == "", strings.HasSuffix(line, "reason=crashed"): // QEMU has left no message
		return reason, "its QEMU process has crashed"
	default:
		return reason, "its QEMU process has crashed; the last message in its log is: " + line
	}
}
