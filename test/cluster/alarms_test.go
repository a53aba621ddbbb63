package cluster

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/service/alarms"
	"virtlvm/test/cluster/suite"
)

// notifying sets a target.
func (r *rig) notifying() *Inbox {
	in := &r.c.Inbox
	r.alarmRound()
	_, err := r.b.Node().Alarms.Set(ctx, hookTarget)
	require.NoError(r.t, err)
	return in
}

func (r *rig) alarmRound() {
	var running []*alarms.Service
	for _, name := range sortedKeys(r.c.Hosts) {
		if h := r.c.Hosts[name]; h.Daemon() != nil {
			running = append(running, h.Node().Alarms)
		}
	}
	for _, s := range running {
		s.Round(ctx)
		s.Wait()
	}
	r.supervise(time.Second)
}

// receives lets time pass until the events have arrived.
func (r *rig) receives(in *Inbox, events ...string) {
	r.t.Helper()
	missing := func(e string) bool { return !slices.Contains(in.All(), e) }
	for end := time.Now().Add(patience); slices.ContainsFunc(events, missing); r.alarmRound() {
		require.True(r.t, time.Now().Before(end), "expected %v, received %v", events, in.All())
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
	suite.Ordinary(t)
	r, _ := haRig(t, api.HAArgs{})
	in := r.notifying()
	assert.Empty(t, alarmKeys(r.b.Node().Alarms.Alarms(ctx)))
	r.a.PowerCut()
	assert.Equal(t, "kvm-a is unreachable", r.b.Node().Alarms.Alarms(ctx)[0].Title)
	r.receives(in, "raised host/kvm-a", "restarted vm1")
	assert.Equal(t, "kvm-a is down", r.b.Node().Alarms.Alarms(ctx)[0].Title)
	r.a.Boot()
	require.NoError(t, r.a.LVM.LockStart("vg_two"))
	r.receives(in, "cleared host/kvm-a")
}

func TestAlarmOfAGuestWithoutAHost(t *testing.T) {
	suite.Ordinary(t)
	r, _ := haRig(t, api.HAArgs{Hosts: &[]string{"kvm-a"}})
	in := r.notifying()
	r.a.PowerCut()
	r.receives(in, "raised restart/vm1")
}

func TestAlarmsOfAHungSAN(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	in := r.notifying()
	for _, h := range r.c.Hosts {
		require.NoError(t, h.LVM.Stall())
	}
	r.receives(in, "raised storage/kvm-a", "raised storage/kvm-b")
}

func TestAlarmsOfAnOlderHost(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.b.release.Set(firstRelease)
	s := r.a.Node().Alarms
	assert.Equal(t, "status/kvm-b", alarmKeys(s.Alarms(ctx)))
	stored, err := s.Set(ctx, hookTarget)
	require.NoError(t, err)
	assert.Equal(t, api.Replication{Hosts: []string{"kvm-a"}, Missed: []api.MissedHost{{Host: "kvm-b", Problem: "virtlvm on kvm-b is too old: it lacks the feature notifications; upgrade it"}}}, stored)
}
