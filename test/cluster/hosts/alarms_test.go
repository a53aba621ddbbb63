package hosts

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/service/alarms"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// notifying sets a target.
func notifying(r *rig.Rig) *cluster.Inbox {
	in := &r.Cluster.Inbox
	alarmRound(r)
	_, err := r.B.Node().Alarms.Set(ctx, rig.WebhookTarget)
	require.NoError(r.T, err)
	return in
}

func alarmRound(r *rig.Rig) {
	var running []*alarms.Service
	for _, name := range cluster.SortedKeys(r.Cluster.Hosts) {
		if h := r.Cluster.Hosts[name]; h.Daemon() != nil {
			running = append(running, h.Node().Alarms)
		}
	}
	for _, s := range running {
		s.Round(ctx)
		s.Wait()
	}
	r.Supervise(time.Second)
}

// receives lets time pass until the events have arrived.
func receives(r *rig.Rig, in *cluster.Inbox, events ...string) {
	r.T.Helper()
	missing := func(e string) bool { return !slices.Contains(in.All(), e) }
	for end := time.Now().Add(cluster.Patience); slices.ContainsFunc(events, missing); alarmRound(r) {
		require.True(r.T, time.Now().Before(end), "expected %v, received %v", events, in.All())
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
	r, _ := rig.NewWithHA(t, api.HAArgs{})
	in := notifying(r)
	assert.Empty(t, alarmKeys(r.B.Node().Alarms.Alarms(ctx)))
	r.A.PowerCut()
	assert.Equal(t, "kvm-a is unreachable", r.B.Node().Alarms.Alarms(ctx)[0].Title)
	receives(r, in, "raised host/kvm-a", "restarted vm1")
	assert.Equal(t, "kvm-a is down", r.B.Node().Alarms.Alarms(ctx)[0].Title)
	r.A.Boot()
	require.NoError(t, r.A.LVM.LockStart("vg_two"))
	receives(r, in, "cleared host/kvm-a")
}

func TestAlarmOfAGuestWithoutAHost(t *testing.T) {
	suite.Ordinary(t)
	r, _ := rig.NewWithHA(t, api.HAArgs{Hosts: &[]string{"kvm-a"}})
	in := notifying(r)
	r.A.PowerCut()
	receives(r, in, "raised restart/vm1")
}

func TestAlarmsOfAHungSAN(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	in := notifying(r)
	for _, h := range r.Cluster.Hosts {
		require.NoError(t, h.LVM.Stall())
	}
	receives(r, in, "raised storage/kvm-a", "raised storage/kvm-b")
}
