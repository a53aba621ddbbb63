package alarms

import (
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	// callValid is how long a host counts as live after it has called, even if it cannot be called.
	callValid = 2 * Interval
	// warmUp is how long a host must have run rounds to rank first, so that a daemon that keeps restarting does not.
	warmUp = time.Minute
)

// standing is what decides a host's rank.
type standing struct {
	Watching bool              `json:"watching,omitempty"` // it has run rounds for some time
	Failures map[string]string `json:"failures,omitempty"` // why it cannot deliver, by queue
}

type call struct {
	standing *standing
	at       time.Time
}

// election tracks the rounds of this host, and the calls from the rounds of others.
type election struct {
	now func() time.Time

	mu                    sync.Mutex
	callers               map[string]call
	firstRound, lastRound time.Time // of the current unbroken series
}

func (e *election) roundDone() {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.now().Sub(e.lastRound) > warmUp {
		e.firstRound = e.now()
	}
	e.lastRound = e.now()
}

func (e *election) watching() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.now().Sub(e.lastRound) <= warmUp && e.lastRound.Sub(e.firstRound) >= warmUp
}

func (e *election) called(host string, s *standing) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if s != nil {
		e.callers[host] = call{s, e.now()}
	}
}

func (e *election) hasCalled(host string) bool { return e.standings(nil)[host] != nil }

// standings returns those of the hosts that have answered or called.
func (e *election) standings(answered map[string]*standing) map[string]*standing {
	e.mu.Lock()
	defer e.mu.Unlock()
	all := map[string]*standing{}
	for host, c := range e.callers {
		if e.now().Sub(c.at) < callValid {
			all[host] = c.standing
		}
	}
	maps.Copy(all, answered)
	return all
}

// first returns the first in rank of the hosts that have not failed to deliver to a target, or "". Those that are
// watching rank first, then the names decide.
func first(standings map[string]*standing, target string) (best string) {
	for _, host := range slices.Sorted(maps.Keys(standings)) {
		if s := standings[host]; s != nil && s.Failures[target] == "" && (best == "" || s.Watching && !standings[best].Watching) {
			best = host
		}
	}
	return best
}

// mayDeliver reports whether it is a host's turn. Once all have failed, each retries.
func mayDeliver(standings map[string]*standing, host, queue string) bool {
	best := first(standings, queue)
	return best == host || best == ""
}
