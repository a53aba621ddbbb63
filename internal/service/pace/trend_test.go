package pace

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/libvirt/rpc"
)

const mebibyte = 1 << 20

// load is a guest and its block job. Rates are in bytes per second.
type load struct {
	trend
	now      time.Time
	job      rpc.BlockJob
	ready    bool
	inFlight int64 // written just before each sample
}

// run advances by five minutes, and returns the highest limit and the largest backlog.
func (l *load) run(writes, capacity int64) (limit, backlog int64) {
	for range 5 * time.Minute / interval {
		seconds, rate := int64(interval.Seconds()), writes
		if l.limit > 0 {
			rate = min(writes, l.limit)
		}
		l.now, l.job.End = l.now.Add(interval), l.job.End+seconds*rate
		l.job.Done = min(l.job.End, l.job.Done+seconds*capacity)
		l.ready = l.ready || l.job.Done == l.job.End
		l.job.End += l.inFlight
		l.limit = l.observe(l.now, l.job, l.ready)
		limit, backlog = max(limit, l.limit), max(backlog, l.job.End-l.job.Done)
	}
	return limit, backlog
}

func TestGuestSlowerThanItsJobIsNeverLimited(t *testing.T) {
	for name, tt := range map[string]struct{ size, writes, inFlight int64 }{
		"one write in flight":        {mebibyte, 0, granule},
		"a burst at each sample":     {mebibyte, 0, 50 * mebibyte},
		"a burst after a long copy":  {10 << 30, mebibyte, 50 * mebibyte},
		"nearly as fast as the job":  {100 << 30, 95 * mebibyte, 0},
		"nearly as fast, when ready": {mebibyte, 95 * mebibyte, mebibyte},
	} {
		l := load{job: rpc.BlockJob{End: tt.size}, inFlight: tt.inFlight}
		limit, _ := l.run(tt.writes, 100*mebibyte)
		assert.Zero(t, limit, name)
	}
}

func TestLimitIsLiftedWhenTheGuestSlowsDown(t *testing.T) {
	for _, size := range []int64{mebibyte, 1 << 40} {
		for _, writes := range []int64{0, granule, 20 * mebibyte} {
			l := load{job: rpc.BlockJob{End: size}}
			l.run(300*mebibyte, 100*mebibyte)
			assert.Positive(t, l.limit)
			l.run(writes, 100*mebibyte)
			assert.Zero(t, l.limit, "disk of %d bytes, %d bytes per second", size, writes)
		}
	}
}

func TestLimitIsLiftedWhenTheStorageRecovers(t *testing.T) {
	for _, size := range []int64{mebibyte, 1 << 40} {
		l := load{job: rpc.BlockJob{End: size}}
		l.run(20*mebibyte, 2*mebibyte)
		assert.Positive(t, l.limit)
		l.run(20*mebibyte, 100*mebibyte)
		assert.Zero(t, l.limit, "disk of %d bytes", size)
	}
}

// A migration pauses the guest until the backlog is copied.
func TestRisingLimitKeepsTheBacklogSmall(t *testing.T) {
	l := load{job: rpc.BlockJob{End: mebibyte}}
	l.run(300*mebibyte, 100*mebibyte)
	_, backlog := l.run(300*mebibyte, 100*mebibyte)
	assert.Less(t, backlog, int64(100*mebibyte))
}
