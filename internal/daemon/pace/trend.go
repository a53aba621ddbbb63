package pace

import (
	"cmp"
	"time"

	"virtlvm/internal/libvirt/rpc"
)

// granule is what a mirror copies for each scattered write.
const granule = 64 << 10

// trend compares what a job copies with what the guest adds to it.
type trend struct {
	last    rpc.BlockJob
	at      time.Time
	stalled bool  // in the last interval
	limit   int64 // bytes per second, or 0
}

// observe returns the limit that the guest needs. A write adds at most its size and one granule on average, so with a third
// of the job's rate for each, a third remains for the backlog. A small backlog is harmless once the job is ready, but QEMU
// reports that only at a moment when there is none.
func (t *trend) observe(now time.Time, job rpc.BlockJob, ready bool) int64 {
	copied, added, elapsed, known := job.Done-t.last.Done, job.End-t.last.End, now.Sub(t.at), t.last.Done > 0
	if t.last, t.at = job, now; !known || copied <= 0 || elapsed <= 0 { // no limit helps a target that hangs
		return t.limit
	}
	rate, before := int64(float64(copied)/elapsed.Seconds()), t.stalled
	t.stalled = added > copied/4*3 && job.End > job.Done && (!ready || job.End-job.Done > rate/4)
	if wanted := max(rate/3, 2*granule); t.stalled && before {
		return min(wanted, cmp.Or(max(t.limit/2, min(t.limit, 2*granule)), wanted))
	} else if t.limit > 0 && !t.stalled && wanted > 2*t.limit { // the storage has become faster
		return 2 * t.limit
	}
	return t.limit
}
