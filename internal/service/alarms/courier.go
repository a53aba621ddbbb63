package alarms

import (
	"maps"
	"slices"
	"sync"
	"time"

	"virtlvm/internal/service/notify"
)

const (
	maxBackoff = 5 * time.Minute
	// maxBatch is the number of events in one message, because receivers refuse large ones.
	maxBatch = 200
	// maxGather is the number of rounds for which restarts wait while more keep coming.
	maxGather = 2
)

// courier decides when this host delivers to each queue. The queues are independent of each other.
type courier struct {
	now func() time.Time

	mu      sync.Mutex
	targets map[string]*progress
}

// progress is the state of the deliveries to one target.
type progress struct {
	settings int64 // when they were changed
	busy     bool
	failure  error
	backoff  time.Duration
	retryAt  time.Time
	gathered int // rounds
	waiting  int // events at the last round
}

// retain forgets the queues that are gone or whose target has changed, unless a delivery is in progress.
func (c *courier) retain(d document) {
	queues := d.queues()
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.targets, func(queue string, p *progress) bool {
		name, _ := splitQueue(queue)
		return !p.busy && (d.Targets[name].Changed != p.settings || !slices.Contains(queues, queue))
	})
}

// begin returns the events for a target if a delivery is due, and none for a heartbeat. The caller must then call end.
func (c *courier) begin(d document, name string, myTurn bool) (events []notify.Event, due bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.targets[name]
	if p == nil {
		target, _ := splitQueue(name)
		p = &progress{settings: d.Targets[target].Changed}
		c.targets[name] = p
	}
	events = d.waiting(name)
	switch {
	case p.busy:
	case len(events) == 0 && !heartbeatDue(d, name, c.now()):
		*p = progress{settings: p.settings} // another host may have made up for a failure
	case !p.gather(events) && myTurn && !c.now().Before(p.retryAt):
		p.busy = true
		return events[:min(len(events), maxBatch)], true
	}
	return nil, false
}

// gather reports whether events should wait, because the guests of a failed host are restarted one after another.
func (p *progress) gather(events []notify.Event) bool {
	growing := len(events) > p.waiting
	p.waiting = len(events)
	if !growing || p.gathered >= maxGather || slices.ContainsFunc(events, func(e notify.Event) bool { return e.Type != notify.Restarted }) {
		return false
	}
	p.gathered++
	return true
}

func heartbeatDue(d document, name string, now time.Time) bool {
	if d.Targets[name].Value == nil { // the queue of a recipient
		return false
	}
	every, last := time.Duration(d.Targets[name].Value.settings().HeartbeatSeconds)*time.Second, d.Deliveries[name].Value
	return every > 0 && (last == nil || now.Sub(*last).Abs() > every-Interval/2)
}

// end records the outcome of a delivery.
func (c *courier) end(name string, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.targets[name]
	if err == nil {
		*p = progress{settings: p.settings}
		return
	}
	p.busy, p.failure, p.backoff = false, err, min(max(2*p.backoff, Interval/2), maxBackoff)
	p.retryAt = c.now().Add(p.backoff)
}

// failures returns why this host cannot deliver, by queue.
func (c *courier) failures() map[string]string {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := map[string]string{}
	for name, p := range c.targets {
		if p.failure != nil {
			all[name] = p.failure.Error()
		}
	}
	return all
}
