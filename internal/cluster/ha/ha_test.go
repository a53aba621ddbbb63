package ha

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/health"
	"virtlvm/internal/san/lease"
)

// cluster has the hosts a, which has failed, b and c. Every guest ran on a.
type cluster struct {
	entries []registration.Entry

	reads int // of all records

	mu      sync.Mutex
	started []string
}

func (c *cluster) add(name string, priority int, hosts ...string) {
	c.entries = append(c.entries, registration.Entry{UUID: name, Name: name, Guest: &registration.Guest{
		Definition: registration.Definition{XML: name, Digest: name},
		Run:        registration.Run{Wanted: true, Open: true, Host: registration.Host{Name: "a", ID: 1, Watchdog: true}},
		HA:         &registration.Policy{Priority: priority, Hosts: hosts, MaxRestarts: 5},
	}})
}

func (c *cluster) Entries() []registration.Entry      { return c.entries }
func (*cluster) Rejoin(context.Context, string) error { return nil }
func (*cluster) Problem(string) string                { return "" }

func (*cluster) Hosts(context.Context, string) (map[int]lease.Host, error) {
	return map[int]lease.Host{1: {Name: "a", State: model.HostDead}, 2: {Name: "b", State: model.HostLive}, 3: {Name: "c", State: model.HostLive}}, nil
}

func (c *cluster) Restart(_ context.Context, uuid string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.started = append(c.started, uuid)
	c.guest(uuid).Run.Begin(registration.Host{Name: "b", ID: 2})
	return nil
}

func (c *cluster) guest(uuid string) *registration.Guest {
	return c.entries[slices.IndexFunc(c.entries, func(e registration.Entry) bool { return e.UUID == uuid })].Guest
}

func (c *cluster) Reread(_ context.Context, _ string, uuids ...string) error {
	if len(uuids) == 0 {
		c.reads++
	}
	return nil
}

// supervisor returns that of b, and a function that lets it run for some time.
func (c *cluster) supervisor() (*Supervisor, func(time.Duration)) {
	now := time.Hour
	e := &env.Env{
		Host: "b", Log: slog.New(slog.DiscardHandler), Now: time.Now, Uptime: func() time.Duration { return now },
		Branch: func(ctx context.Context, _ string) context.Context { return ctx },
	}
	s := &Supervisor{Env: e, Health: health.NewBoard(e), Registry: c, Unable: func(context.Context) error { return nil }}
	s.Evaluate = func(_ context.Context, guests ...placement.Guest) []placement.Fit {
		return slices.Repeat([]placement.Fit{{Memory: 2 << 30, Free: int64(5-2*len(c.started)) << 30}}, len(guests))
	}
	return s, func(d time.Duration) {
		for end := now + d; now < end; {
			now += s.Pass(context.Background())
		}
	}
}

func (c *cluster) orders() map[string][]string {
	table, _ := c.Hosts(context.Background(), "")
	return orders(tables{"": table}.guests(c.entries), tables{"": table}.layout(c.entries))
}

// fits gives each guest 2 GiB, on a host with 5.
func fits(_ context.Context, guests ...placement.Guest) (all []placement.Fit) {
	for range guests {
		all = append(all, placement.Fit{Memory: 2 << 30, Free: 5 << 30})
	}
	return all
}

func TestPrioritiesGetTheMemory(t *testing.T) {
	c := &cluster{}
	c.add("low", -1, "b")
	c.add("middle", 0, "b")
	c.add("high", 7, "b")
	c.add("elsewhere", 9, "c")
	s, run := c.supervisor()
	run(patience)
	assert.Empty(t, c.started, "they wait for the highest priority")
	run(time.Minute)
	assert.Equal(t, 1, c.reads, "the hosts have not changed")
	assert.Equal(t, []string{"high", "middle"}, c.started)
	assert.Equal(t, []string{"cannot restart guest low on b: not enough memory: 2.00 GiB required, 1.00 GiB available"}, s.Health.Problems())
}

func TestBackupTestsGiveWayToARestart(t *testing.T) {
	c := &cluster{}
	c.add("vm", 0, "b")
	s, run := c.supervisor()
	free := int64(0)
	s.Evaluate = func(context.Context, ...placement.Guest) []placement.Fit {
		return []placement.Fit{{Memory: 1, Free: free}}
	}
	s.MakeRoom = func(context.Context) bool { free++; return true }
	run(time.Second)
	assert.Equal(t, []string{"vm"}, c.started)
}

// expiring is a cluster in which the leases of a end after some seconds.
type expiring struct {
	*cluster
	left func() int
}

func (c expiring) Hosts(ctx context.Context, vg string) (map[int]lease.Host, error) {
	table, err := c.cluster.Hosts(ctx, vg)
	if c.left() > 0 {
		table[1] = lease.Host{Name: "a", State: model.HostFail, FreeIn: c.left()}
	}
	return table, err
}

func TestHostIsEvaluatedOnceAndWellBeforeTheExpiry(t *testing.T) {
	for expiry := 40; expiry < 50; expiry++ {
		c := &cluster{}
		c.add("vm", 0, "b")
		s, run := c.supervisor()
		began := s.Uptime()
		left := func() int { return expiry - int((s.Uptime() - began).Seconds()) }
		var leads []int
		s.Registry, s.Evaluate = expiring{c, left}, func(ctx context.Context, guests ...placement.Guest) []placement.Fit {
			leads = append(leads, left())
			return fits(ctx, guests...)
		}
		run(time.Minute)
		assert.Equal(t, []string{"vm"}, c.started)
		assert.Len(t, leads, 1)
		assert.Greater(t, slices.Min(leads), 15)
	}
}

func TestOrderPrefersUntriedHosts(t *testing.T) {
	c := &cluster{}
	c.add("vm", 0)
	order := c.orders()["vm"]
	assert.ElementsMatch(t, []string{"b", "c"}, order)
	c.entries[0].Guest.Run.Attempts = []registration.Attempt{{Host: order[0], Error: "failed"}}
	assert.Equal(t, []string{order[1], order[0]}, c.orders()["vm"])
}

// Hosts notice a failure at different times, and must still agree.
func TestOrderIsStableDuringRestarts(t *testing.T) {
	c := &cluster{}
	for name := range strings.SplitSeq("pqrstuvw", "") {
		c.add(name, 0)
	}
	want := c.orders()
	for uuid, order := range want {
		if order[0] == "b" {
			c.guest(uuid).Run.Attempts = []registration.Attempt{{Host: "b"}}
			_ = c.Restart(t.Context(), uuid)
			delete(want, uuid)
		}
	}
	assert.Len(t, want, 4)
	assert.Equal(t, want, c.orders())
}

func TestDoubtfulCPUIsTriedLastAndOnce(t *testing.T) {
	c := &cluster{}
	c.add("new", 0)
	c.add("tried", 0)
	c.guest("tried").Run.Attempts = []registration.Attempt{{Host: "b", Error: "incompatible"}}
	s, run := c.supervisor()
	s.Evaluate = func(_ context.Context, guests ...placement.Guest) []placement.Fit {
		return slices.Repeat([]placement.Fit{{Problems: []string{"topoext"}, CPUProblem: "topoext"}}, len(guests))
	}
	run(2 * stagger)
	assert.Empty(t, c.started)
	run(10 * time.Minute)
	assert.Equal(t, []string{"new"}, c.started)
}
