package hosts

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/service/monitor"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// monitored runs the sources about guests on all hosts, and returns their alarms.
func monitored(r *rig.Rig) (all []api.Alarm) {
	for _, h := range r.Cluster.Hosts {
		r.SetMemory(h, 4096)
		r.PutFile(h, "/usr/bin/swtpm", "")
	}
	for _, name := range cluster.SortedKeys(r.Cluster.Hosts) {
		if h := r.Cluster.Hosts[name]; h.Daemon() != nil {
			guests := h.Node().GuestMonitor()
			h.Node().Monitor.Pass(ctx, guests.Sources()...)
			alarms, _ := h.Node().Monitor.Alarms()
			all = append(all, alarms...)
		}
	}
	return alarm.MergeByKey(all)
}

// awaitAlarm waits until the monitors report one alarm with a cause, or none if that is empty.
func awaitAlarm(r *rig.Rig, cause string) (a api.Alarm) {
	r.T.Helper()
	for end := time.Now().Add(cluster.Patience); ; r.Supervise(time.Second) {
		all := monitored(r)
		if cause == "" && len(all) == 0 {
			return a
		} else if len(all) == 1 && slices.Contains(cluster.SortedKeys(all[0].Causes), cause) {
			return all[0]
		}
		require.True(r.T, time.Now().Before(end), "expected %q, found %v", cause, all)
	}
}

func TestAGuestThatIsDownRaisesAnAlarm(t *testing.T) {
	suite.Ordinary(t)
	rigs := map[string]func(*testing.T) *rig.Rig{
		"unregistered": func(t *testing.T) *rig.Rig { return rig.New(t) },
		"registered":   func(t *testing.T) *rig.Rig { r, _ := rig.NewRegistered(t); return r },
	}
	for name, newRig := range rigs {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t)
			require.NoError(t, r.A.Virt.Start(ctx, "vm1"))
			require.NoError(t, r.A.Virt.Destroy(ctx, "vm1"))
			assert.Empty(t, monitored(r), "a deliberate stop")

			require.NoError(t, r.A.Virt.Start(ctx, "vm1"))
			require.NoError(t, r.A.Virt.Crash(ctx, "vm1"))
			assert.Equal(t, "guest/vm1", awaitAlarm(r, "down").Key)
			r.SucceedsOn(r.B, api.KindGuestStop, api.StopArgs{Guest: "vm1"})
			awaitAlarm(r, "")

			require.NoError(t, r.A.Virt.Start(ctx, "vm1"))
			r.A.PowerCut()
			r.A.Boot()
			assert.Contains(t, awaitAlarm(r, "down").Detail, "failed")
			r.Until("the start on kvm-b", func() bool { return r.B.Virt.Start(ctx, "vm1") == nil })
			awaitAlarm(r, "")

			require.NoError(t, r.B.Virt.Panic(ctx, "vm1"))
			awaitAlarm(r, "panicked")
		})
	}
}

func TestAProtectedGuestWithoutASecondHostRaisesAnAlarm(t *testing.T) {
	suite.Ordinary(t)
	r, _ := rig.NewWithHA(t, api.HAArgs{Hosts: &[]string{"kvm-a"}})
	assert.Equal(t, []string{"vm1"}, awaitAlarm(r, "no-takeover").Causes["no-takeover"])
	r.SucceedsOn(r.A, api.KindHAEnable, api.HAArgs{Guest: "vm1", Hosts: &[]string{}})
	awaitAlarm(r, "")
}

func TestADefinitionThatCannotStartRaisesAnAlarm(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	broken := cluster.XML("vm1", cluster.UUID(1), cluster.Disk{Path: "missing"})
	r.DefineOn(r.A, broken)
	assert.Empty(t, monitored(r), "kvm-b can start it")
	r.DefineOn(r.B, broken)
	assert.Contains(t, awaitAlarm(r, "cannot-start").Detail, "vg_san/missing")
}

// overtaken is an engine that runs change while it evaluates a definition, and then rejects that.
type overtaken struct {
	monitor.Engine
	change func()
}

func (e overtaken) StartNeeds(ctx context.Context, dom *domain.Domain) ([]model.Need, error) {
	needs, _ := e.Engine.StartNeeds(ctx, dom)
	e.change()
	return needs, errors.New("its volume was superseded")
}

func TestADefinitionThatChangesDuringTheCheckRaisesNoAlarm(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	assert.Empty(t, monitored(r))
	alarms := func(change func()) []api.Alarm {
		guests := r.A.Node().GuestMonitor()
		guests.Engine = overtaken{guests.Engine, change}
		r.A.Node().Monitor.Pass(ctx, guests.Sources()...)
		all, _ := r.A.Node().Monitor.Alarms()
		return all
	}
	assert.Len(t, alarms(func() {}), 1)
	assert.Empty(t, alarms(func() { r.DefineOn(r.A, cluster.XML("vm1", cluster.UUID(1), cluster.Disk{Path: "successor"})) }))
}

func TestClocksThatDifferRaiseAnAlarm(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		differing := func(skew time.Duration) (hosts []string) {
			f.Hosts[1].Skew.Set(skew)
			time.Sleep(time.Minute)
			found, _ := f.A.Node().Monitored()
			for _, a := range found {
				hosts = append(hosts, a.Causes[alarm.Clocks.Cause]...)
			}
			return hosts
		}
		assert.Equal(t, []string{"kvm-a", "kvm-b"}, differing(-8*24*time.Hour))
		assert.Empty(t, differing(5*time.Second))
	})
}
