package pace

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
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
	backlog       int64 // the most that the guest can dirty; 0 for any amount
	migrating     bool
	queries       int
}

func (m *mirror) BlockJob(context.Context, string, string) (rpc.BlockJob, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	seconds := int64(interval.Seconds())
	m.job.End += seconds * granule * min(m.writes, cmp.Or(m.limit, m.writes))
	m.job.Done = min(m.job.End, m.job.Done+seconds*100<<20)
	if m.backlog > 0 {
		m.job.End = min(m.job.End, m.job.Done+m.backlog)
	}
	return m.job, nil
}

func (m *mirror) setLimit(accepted bool, requests int64) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !accepted {
		return errors.New("refused")
	}
	m.limit = requests
	return nil
}

func (m *mirror) LimitWrites(_ context.Context, _, target string, _, requests int64) error {
	return m.setLimit(!m.migrating && target == "vda", requests)
}

func (m *mirror) LimitMigratingWrites(_ context.Context, _, _, device string, _, requests int64) error {
	return m.setLimit(m.migrating && device == "scsi0-0-0-0", requests)
}

func (m *mirror) LimitedDisks(context.Context, string) ([]string, error) {
	m.queries++
	return []string{"vda"}[:min(m.limit, 1)], nil
}

// runDaemon shows a status file to a new Pacer for ten minutes.
func (m *mirror) runDaemon(ctx context.Context, commanded, jobs bool, private, disk string) {
	p := &Pacer{Libvirt: m, Commanded: func(context.Context, string) bool { return commanded }, Event: func(_, _, _ string) {}, Log: slog.New(slog.DiscardHandler)}
	status := "<domstatus>" + private + "<domain><devices><disk><target dev='vda'/><privateData><qom name='scsi0-0-0-0'/></privateData>" +
		disk + "</disk></devices></domain></domstatus>"
	for range 10 {
		p.Update(ctx, running.Snapshot{ByUUID: map[string]running.Guest{"u": {Alive: running.Alive, BlockJobs: jobs, XML: []byte(status)}}})
		time.Sleep(time.Minute)
	}
	p.Update(ctx, running.Snapshot{})
	synctest.Wait()
}

func TestPacer(t *testing.T) {
	for name, tt := range map[string]struct {
		writes, backlog          int64
		state                    string
		commanded, limited, ends bool
	}{
		"busy":                     {3000, 0, "running", true, true, true},
		"busy after it was ready":  {3000, 0, "ready", true, true, true},
		"moderate":                 {800, 0, "running", true, false, true},
		"started with virsh":       {3000, 0, "running", false, false, false},
		"rewrites a small file":    {3000, 1 << 20, "running", true, true, true},
		"small backlog when ready": {3000, 1 << 20, "ready", true, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := &mirror{job: rpc.BlockJob{End: 10 << 30}, writes: tt.writes, backlog: tt.backlog}
				m.runDaemon(t.Context(), tt.commanded, true, "<blockjobs><blockjob state='"+tt.state+"'><disk dst='vda'/></blockjob></blockjobs>", "<mirror/>")
				assert.Equal(t, tt.ends, m.job.Done == m.job.End)
				assert.Equal(t, tt.limited, m.limit > 0)
				m.runDaemon(t.Context(), false, false, "", "<iotune><group_name>"+rpc.WriteLimitGroup+"</group_name></iotune>")
				assert.Zero(t, m.limit, "a new daemon lifts the limit")
				assert.Zero(t, m.queries, "a query would taint the guest")
			})
		})
	}
}

func TestPacerLimitsMigration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const taint = "<taint flag='custom-monitor'/>"
		m := &mirror{job: rpc.BlockJob{End: 10 << 30}, writes: 3000, migrating: true}
		m.runDaemon(t.Context(), true, true, taint+"<job><disk dev='vda' migrating='yes'/></job>", "")
		assert.Equal(t, m.job.End, m.job.Done)
		assert.Positive(t, m.limit)

		m.migrating = false
		m.runDaemon(t.Context(), false, false, taint, "")
		assert.Zero(t, m.limit, "a new daemon lifts the limit after a failed migration")
		assert.Equal(t, 2, m.queries, "an idle guest is not polled")
	})
}
