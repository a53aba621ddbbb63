package pace

import (
	"time"

	"virtlvm/internal/libvirt/rpc"
)

const (
	// granule is what a mirror copies for each scattered write.
	granule = 64 << 10
	// leastLimit keeps a guest responding, in bytes per second.
	leastLimit = 2 * granule
	// leastRate is half of the lowest bandwidth that a job can be given, in bytes per second.
	leastRate = 512 << 10
)

// trend compares what a job copies with what the guest adds to it. Rates are in bytes per second.
type trend struct {
	last     rpc.BlockJob
	at       time.Time
	stalled  bool  // in the last interval
	capacity int64 // the rate of the job when it was last busy
	limit    int64 // 0 for none
}

// observe returns the limit that the guest needs, or 0.
func (t *trend) observe(now time.Time, job rpc.BlockJob, ready bool) int64 {
	last, seconds := t.last, now.Sub(t.at).Seconds()
	t.last, t.at = job, now
	if last.Done == 0 || seconds <= 0 || job.Done < last.Done {
		return t.limit
	}
	if job.Done == last.Done && job.Done < last.End { // no limit helps a target that hangs
		return t.limit
	}
	rate, writes := int64(float64(job.Done-last.Done)/seconds), int64(float64(job.End-last.End)/seconds)
	busy, before := t.busy(last, job, rate, ready), t.stalled
	if busy {
		t.capacity = rate
	}
	t.stalled = busy && writes >= rate
	switch {
	case t.stalled && t.limit > 0:
		return max(min(rate/3, t.limit/2), leastLimit)
	case t.stalled && before:
		// A write adds at most its size and one granule on average. With a third of the rate for each, a third remains
		// for the backlog.
		return max(rate/3, leastLimit)
	case t.limit == 0 || busy && writes > rate/4:
		return t.limit
	case writes < t.limit/32: // even sequential writes of 4 KiB add more if they reach the limit
		return 0
	case busy || writes < t.limit/2:
		return 2 * t.limit
	case ready: // the storage may have become faster; a small step causes only a small backlog if it has not
		return t.limit + t.limit/8
	}
	return t.limit
}

// busy reports whether a job had work throughout an interval. Only then is its rate what it can copy, and not merely what
// the guest has written.
func (t *trend) busy(last, job rpc.BlockJob, rate int64, ready bool) bool {
	backlog := job.End - job.Done
	switch {
	case job.Done < last.End:
		return true
	case backlog == 0 || rate < leastRate:
		return false
	case !ready: // it becomes ready at the first moment without a backlog
		return true
	}
	return backlog > rate/4 && t.capacity > 0 && rate > t.capacity/10*9
}
