package cluster

import (
	"context"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/summary"
	"virtlvm/internal/daemon/alarms"
	"virtlvm/internal/daemon/notify"
)

var hookTarget = api.NotifySetRequest{Name: "chat", Webhook: &api.WebhookSettings{URL: "http://localhost/secret", Headers: map[string]string{"Token": "secret"}}}

// inbox receives the events of all hosts, as "TYPE KEY" or "restarted GUEST".
type inbox struct {
	mu     sync.Mutex
	events []string
}

func (in *inbox) send(_ context.Context, _ notify.Target, m notify.Message) error {
	in.mu.Lock()
	defer in.mu.Unlock()
	for _, e := range m.Events {
		if e.Alarm != nil {
			e.Guest = e.Alarm.Key
		}
		in.events = append(in.events, e.Type+" "+e.Guest)
	}
	return nil
}

func (in *inbox) all() []string {
	in.mu.Lock()
	defer in.mu.Unlock()
	return slices.Clone(in.events)
}

// newAlarms adds the service to the running daemon of a host.
func (r *rig) newAlarms(h *Host, in *inbox) *alarms.Service {
	d := h.Daemon()
	local := &alarms.Local{
		Engine: d.engine.Engine, Sanlock: h.leases(h.LVM.Runner()).Daemon, Peers: peers{d}.Names,
		Status: func(ctx context.Context) api.Status {
			s := d.engine.StatusWithoutEvents(ctx)
			s.Alarms = summary.OfStatus(s)
			return s
		},
	}
	s := alarms.New(alarms.Options{
		Host: h.Name, Path: filepath.Join(h.dir, "alarms.json"), Observe: local.Observe, Removed: d.engine.Scope.Removed,
		Peers: peers{d}, Send: in.send, Now: r.c.Now, Log: slog.New(slog.DiscardHandler),
	})
	d.restarted.Set(s.Restarted)
	r.alarms.Store(d, s)
	return s
}

func (r *rig) alarmsOf(h *Host, in *inbox) *alarms.Service {
	if s, ok := r.alarms.Load(h.Daemon()); ok {
		return s.(*alarms.Service)
	}
	return r.newAlarms(h, in)
}

// notifying sets a target.
func (r *rig) notifying() *inbox {
	in := &inbox{}
	r.alarmRound(in)
	_, err := r.alarmsOf(r.b, in).Set(ctx, hookTarget)
	require.NoError(r.t, err)
	return in
}

func (r *rig) alarmRound(in *inbox) {
	var running []*alarms.Service
	for _, name := range sortedKeys(r.c.Hosts) {
		if h := r.c.Hosts[name]; h.Daemon() != nil {
			running = append(running, r.alarmsOf(h, in))
		}
	}
	for _, s := range running {
		s.Round(ctx)
		s.Wait()
	}
	r.supervise(time.Second)
}

// receives lets time pass until the events have arrived.
func (r *rig) receives(in *inbox, events ...string) {
	r.t.Helper()
	missing := func(e string) bool { return !slices.Contains(in.all(), e) }
	for end := time.Now().Add(patience); slices.ContainsFunc(events, missing); r.alarmRound(in) {
		require.True(r.t, time.Now().Before(end), "expected %v, received %v", events, in.all())
	}
}

func alarmKeys(all []api.Alarm) string {
	var keys []string
	for _, a := range all {
		keys = append(keys, a.Key)
	}
	return strings.Join(keys, " ")
}

func TestAlarmsOfAPowerCut(t *testing.T) {
	t.Parallel()
	r, _ := haRig(t, api.HAArgs{})
	in := r.notifying()
	assert.Empty(t, alarmKeys(r.alarmsOf(r.b, in).Alarms(ctx)))
	r.a.PowerCut()
	assert.Equal(t, "kvm-a is unreachable", r.alarmsOf(r.b, in).Alarms(ctx)[0].Title)
	r.receives(in, "raised host/kvm-a", "restarted vm1")
	assert.Equal(t, "kvm-a is down", r.alarmsOf(r.b, in).Alarms(ctx)[0].Title)
	r.a.Boot()
	require.NoError(t, r.a.LVM.LockStart("vg_two"))
	r.receives(in, "cleared host/kvm-a")
}

func TestAlarmOfAGuestWithoutAHost(t *testing.T) {
	t.Parallel()
	r, _ := haRig(t, api.HAArgs{Hosts: &[]string{"kvm-a"}})
	in := r.notifying()
	r.a.PowerCut()
	r.receives(in, "raised restart/vm1")
}

func TestAlarmsOfAHungSAN(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	in := r.notifying()
	for _, h := range r.c.Hosts {
		require.NoError(t, h.LVM.Stall())
	}
	r.receives(in, "raised storage/kvm-a", "raised storage/kvm-b")
}

func TestAlarmsOfAnOlderHost(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	s := r.newAlarms(r.a, &inbox{})
	assert.Equal(t, "status/kvm-b", alarmKeys(s.Alarms(ctx)))
	stored, err := s.Set(ctx, hookTarget)
	require.NoError(t, err)
	assert.Equal(t, api.Replication{Hosts: []string{"kvm-a"}, Missed: []api.MissedHost{{Host: "kvm-b", Problem: "virtlvm on kvm-b is too old: it lacks the feature notifications; upgrade it"}}}, stored)
}
