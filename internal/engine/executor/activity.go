package executor

import (
	"sync"

	"virtlvm/internal/base/model"
)

// Activity orders this daemon's commands and device scans on a logical clock. Volumes are tracked by name, because a
// new one has no known UUID.
type Activity struct {
	mu      sync.Mutex
	clock   int64
	running map[string]int
	touched map[string]int64
}

// NewActivity returns an Activity without commands.
func NewActivity() *Activity {
	return &Activity{running: map[string]int{}, touched: map[string]int64{}}
}

// Begin records the start of a command on volumes.
func (o *Activity) Begin(vols []model.Volume) { o.count(vols, 1) }

// End records the end of that command.
func (o *Activity) End(vols []model.Volume) { o.count(vols, -1) }

func (o *Activity) count(vols []model.Volume, n int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.clock++
	for _, v := range vols {
		name := v.Name()
		o.touched[name] = o.clock
		if o.running[name] += n; o.running[name] == 0 {
			delete(o.running, name)
		}
	}
}

// Tick advances and returns the logical clock.
func (o *Activity) Tick() int64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.clock++
	return o.clock
}

// TouchedSince reports whether a command has worked on a volume since a tick.
func (o *Activity) TouchedSince(name string, since int64) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.running[name] > 0 || o.touched[name] > since
}

// Forget drops the entries that precede a tick.
func (o *Activity) Forget(before int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for name, at := range o.touched {
		if at < before && o.running[name] == 0 {
			delete(o.touched, name)
		}
	}
}
