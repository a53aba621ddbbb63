package pace

import (
	"cmp"
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/libvirt/rpc"
	"virtlvm/internal/libvirt/running"
)

// mirror copies 100 MiB/s from a guest with scattered writes.
type mirror struct {
	mu            sync.Mutex
	job           rpc.BlockJob
	writes, limit int64 // per second
}

func (m *mirror) BlockJob(context.Context, string, string) (rpc.BlockJob, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	seconds := int64(interval.Seconds())
	m.job.End += seconds * granule * min(m.writes, cmp.Or(m.limit, m.writes))
	m.job.Done = min(m.job.End, m.job.Done+seconds*100<<20)
	return m.job, nil
}

func (m *mirror) LimitWrites(_ context.Context, _, _ string, _, requests int64) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.limit = requests
	return nil
}

func TestPacer(t *testing.T) {
	for name, tt := range map[string]struct {
		writes                   int64
		commanded, limited, ends bool
	}{"busy": {3000, true, true, true}, "moderate": {800, true, false, true}, "started with virsh": {3000, false, false, false}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := &mirror{job: rpc.BlockJob{End: 10 << 30}, writes: tt.writes}
				daemonSees := func(disk string) {
					p := &Pacer{Libvirt: m, Commanded: func(context.Context, string) bool { return tt.commanded }, Event: func(_, _, _ string) {}}
					status := "<domstatus><domain><devices><disk><target dev='vda'/>" + disk + "</disk></devices></domain></domstatus>"
					p.Update(t.Context(), running.Snapshot{ByUUID: map[string]running.Guest{"u": {Alive: running.Alive, BlockJobs: true, XML: []byte(status)}}})
					time.Sleep(10 * time.Minute)
					p.Update(t.Context(), running.Snapshot{})
					synctest.Wait()
				}
				daemonSees("<mirror/>")
				assert.Equal(t, tt.ends, m.job.Done == m.job.End)
				assert.Equal(t, tt.limited, m.limit > 0)
				daemonSees("<iotune><group_name>" + rpc.WriteLimitGroup + "</group_name></iotune>")
				assert.Zero(t, m.limit, "a new daemon lifts the limit")
			})
		})
	}
}
