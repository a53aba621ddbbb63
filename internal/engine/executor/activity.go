package executor

import (
	"sync"

	"virtlvm/internal/model"
)

// Activity counts looks and commands in the order in which they begin and end. Volumes go by
// their names: one that is being made has no uuid that we know.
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

func (o *Activity) begin(vols []model.Volume) { o.count(vols, 1) }

func (o *Activity) end(vols []model.Volume) { o.count(vols, -1) }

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

func (o *Activity) Tick() int64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.clock++
	return o.clock
}

// TouchedSince reports whether a command of ours has been at work on a volume since a moment.
func (o *Activity) TouchedSince(name string, since int64) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.running[name] > 0 || o.touched[name] > since
}

// Forget drops what no later look asks for.
func (o *Activity) Forget(before int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for name, at := range o.touched {
		if at < before && o.running[name] == 0 {
			delete(o.touched, name)
		}
	}
}
