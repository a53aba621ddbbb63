package pool

import (
	"context"
	"errors"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/enginetest"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/libvirt/domain"
)

type driver struct {
	cached, active         []string
	stopped, booting       bool
	listErr, activationErr error
	busy, refreshes        int // the first busy refreshes fail
	onRefresh              func()
}

func (d *driver) Volumes(context.Context, string) ([]string, bool, error) {
	return d.cached, !d.stopped, d.listErr
}

func (d *driver) Refresh(context.Context, string) error {
	if d.refreshes++; d.refreshes <= d.busy {
		return errors.New("asynchronous jobs running")
	}
	d.cached = d.active
	if d.onRefresh != nil {
		d.onRefresh()
	}
	return nil
}

func (d *driver) Activate(context.Context, []string) error {
	d.stopped = d.activationErr != nil
	return d.activationErr
}

func (d *driver) Postpone(context.Context, string) bool { return d.booting }

// publisher returns a Publisher on a host where each guest holds the volume of its own name.
func publisher(t *testing.T, d *driver, guests ...string) *Publisher {
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(dir+"/san.xml", []byte("<pool type='logical'><name>san</name><source><name>vg</name></source></pool>"), 0o600))
	h := enginetest.NewHost()
	holds := make([]model.Hold, 0, len(guests))
	for _, g := range guests {
		holds = append(holds, enginetest.Hold(g, g, model.PhaseHeld))
	}
	return &Publisher{
		Env: h.Env, Holds: h.Holds(holds...), Queues: executor.NewQueues(executor.QueuesDeps{Env: h.Env}), Libvirt: d,
		Disks: &domain.Walker{Resolver: &domain.Resolver{PoolDirs: []string{dir}}},
	}
}

func guest(name string) *domain.Domain {
	return &domain.Domain{Name: name, UUID: name, Disks: []domain.Disk{
		{Source: domain.Source{Pool: "san", Volume: name}},
		{Source: domain.Source{Pool: "san", Volume: "absent", Optional: true}},
	}}
}

func TestPublish(t *testing.T) {
	a := []string{"a"}
	for name, c := range map[string]struct {
		driver    driver
		refreshes int
		err       string
	}{
		"cached":           {driver{cached: a}, 0, ""},
		"missing":          {driver{active: a}, 1, ""},
		"stopped":          {driver{active: a, stopped: true}, 1, ""},
		"briefly busy":     {driver{active: a, busy: 2}, 3, ""},
		"no socket":        {driver{listErr: api.NewError(api.KindUnreachable, "no socket")}, 0, ""},
		"busy":             {driver{busy: 99}, 31, "asynchronous jobs running; check the pool with 'virsh pool-refresh san'"},
		"never listed":     {driver{}, 31, "does not list the active volume a"},
		"timeout":          {driver{listErr: api.NewError(api.KindUnknown, "timed out")}, 0, "timed out"},
		"activation fails": {driver{stopped: true, activationErr: errors.New("denied")}, 0, "storage pool san: denied"},
		"autostart":        {driver{booting: true}, 0, "will start the guest"},
	} {
		t.Run(name, func(t *testing.T) {
			if err := publisher(t, &c.driver, "a").Publish(t.Context(), "a", guest("a")); c.err == "" {
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, err, c.err)
			}
			assert.Equal(t, c.refreshes, c.driver.refreshes)
		})
	}
}

func TestWaitingStartsShareOneRefresh(t *testing.T) {
	guests := []string{"a", "b", "c", "d"}
	d := &driver{active: guests[:1]}
	p := publisher(t, d, guests...)
	var starts sync.WaitGroup
	d.onRefresh = sync.OnceFunc(func() {
		assert.NotContains(t, p.Queues.Versions(), "vg", "the VG must be locked during a refresh")
		d.active = guests
		for _, g := range guests[1:] {
			starts.Go(func() { assert.NoError(t, p.Publish(t.Context(), g, guest(g))) })
		}
		assert.Eventually(t, func() bool { return p.waiting.Len("san") == len(guests) }, time.Minute, time.Millisecond)
	})
	require.NoError(t, p.Publish(t.Context(), "a", guest("a")))
	starts.Wait()
	assert.Equal(t, 2, d.refreshes)
}
