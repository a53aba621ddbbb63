package cluster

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
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/test/cluster/suite"
)

// monitored runs the sources about guests on all hosts, and returns their alarms.
func (r *rig) monitored() (all []api.Alarm) {
	for _, h := range r.c.Hosts {
		r.setMemory(h, 4096)
		r.putFile(h, "/usr/bin/swtpm", "")
	}
	for _, name := range sortedKeys(r.c.Hosts) {
		if h := r.c.Hosts[name]; h.Daemon() != nil {
			guests := h.Node().GuestMonitor()
			guests.Deps = r.deps(h.Daemon(), &killer{})
			h.Node().Monitor.Pass(ctx, guests.Sources()...)
			alarms, _ := h.Node().Monitor.Alarms()
			all = append(all, alarms...)
		}
	}
	return alarm.MergeByKey(all)
}

// alarmed waits until the monitors report one alarm with a cause, or none if that is empty.
func (r *rig) alarmed(cause string) (a api.Alarm) {
	r.t.Helper()
	for end := time.Now().Add(patience); ; r.supervise(time.Second) {
		all := r.monitored()
		if cause == "" && len(all) == 0 {
			return a
		} else if len(all) == 1 && slices.Contains(sortedKeys(all[0].Causes), cause) {
			return all[0]
		}
		require.True(r.t, time.Now().Before(end), "expected %q, found %v", cause, all)
	}
}

func TestAGuestThatIsDownRaisesAnAlarm(t *testing.T) {
	suite.Ordinary(t)
	rigs := map[string]func(*testing.T) *rig{
		"unregistered": func(t *testing.T) *rig { return newRig(t) },
		"registered":   func(t *testing.T) *rig { r, _ := registeredRig(t); return r },
	}
	for name, newRig := range rigs {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t)
			require.NoError(t, r.a.Virt.Start(ctx, "vm1"))
			require.NoError(t, r.a.Virt.Destroy(ctx, "vm1"))
			assert.Empty(t, r.monitored(), "a deliberate stop")

			require.NoError(t, r.a.Virt.Start(ctx, "vm1"))
			require.NoError(t, r.a.Virt.Crash(ctx, "vm1"))
			assert.Equal(t, "guest/vm1", r.alarmed("down").Key)
			r.succeedsOn(r.b, api.KindGuestStop, api.StopArgs{Guest: "vm1"})
			r.alarmed("")

			require.NoError(t, r.a.Virt.Start(ctx, "vm1"))
			r.a.PowerCut()
			r.a.Boot()
			assert.Contains(t, r.alarmed("down").Detail, "failed")
			r.until("the start on kvm-b", func() bool { return r.b.Virt.Start(ctx, "vm1") == nil })
			r.alarmed("")

			require.NoError(t, r.b.Virt.Panic(ctx, "vm1"))
			r.alarmed("panicked")
		})
	}
}

func TestAProtectedGuestWithoutASecondHostRaisesAnAlarm(t *testing.T) {
	suite.Ordinary(t)
	r, _ := haRig(t, api.HAArgs{Hosts: &[]string{"kvm-a"}})
	assert.Equal(t, []string{"vm1"}, r.alarmed("no-takeover").Causes["no-takeover"])
	r.succeedsOn(r.a, api.KindHAEnable, api.HAArgs{Guest: "vm1", Hosts: &[]string{}})
	r.alarmed("")
}

func TestADefinitionThatCannotStartRaisesAnAlarm(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	broken := XML("vm1", UUID(1), Disk{Path: "missing"})
	r.defineOn(r.a, broken)
	assert.Empty(t, r.monitored(), "kvm-b can start it")
	r.defineOn(r.b, broken)
	assert.Contains(t, r.alarmed("cannot-start").Detail, "vg_san/missing")
}

// overtaken is an engine that runs change while it evaluates a definition, and then rejects that.
type overtaken struct {
	deps.Engine
	change func()
}

func (e overtaken) StartNeeds(ctx context.Context, dom *domain.Domain) ([]model.Need, error) {
	needs, _ := e.Engine.StartNeeds(ctx, dom)
	e.change()
	return needs, errors.New("its volume was superseded")
}

func TestADefinitionThatChangesDuringTheCheckRaisesNoAlarm(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	assert.Empty(t, r.monitored())
	alarms := func(change func()) []api.Alarm {
		guests := r.a.Node().GuestMonitor()
		guests.Deps = r.deps(r.a.Daemon(), &killer{})
		guests.Engine = overtaken{guests.Engine, change}
		r.a.Node().Monitor.Pass(ctx, guests.Sources()...)
		all, _ := r.a.Node().Monitor.Alarms()
		return all
	}
	assert.Len(t, alarms(func() {}), 1)
	assert.Empty(t, alarms(func() { r.defineOn(r.a, XML("vm1", UUID(1), Disk{Path: "successor"})) }))
}

func TestClocksThatDifferRaiseAnAlarm(t *testing.T) {
	suite.Sweep(t)
	withFleet(t, func(t *testing.T, f *fleet) {
		differing := func(skew time.Duration) (hosts []string) {
			f.hosts[1].Skew.Set(skew)
			time.Sleep(time.Minute)
			found, _ := f.a.Node().Monitored()
			for _, a := range found {
				hosts = append(hosts, a.Causes[alarm.Clocks.Cause]...)
			}
			return hosts
		}
		assert.Equal(t, []string{"kvm-a", "kvm-b"}, differing(-8*24*time.Hour))
		assert.Empty(t, differing(5*time.Second))
	})
}
