package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
)

// holdMigrations makes migrations wait until open is called or their job is stopped.
func (r *hostingRig) holdMigrations() (open func()) {
	var opened atomic.Bool
	r.step = func(s fakevirt.Step) error {
		for s == fakevirt.StepPerforming && !opened.Load() {
			time.Sleep(5 * time.Millisecond)
		}
		return nil
	}
	r.t.Cleanup(func() { opened.Store(true) })
	return func() { opened.Store(true) }
}

func (r *hostingRig) awaitPhase(id int64, phase string) {
	require.Eventually(r.t, func() bool {
		c, _ := r.on[r.a].View(ctx, id, false)
		return c.Progress != nil && strings.Contains(c.Progress.Phase, phase)
	}, 2*time.Minute, 10*time.Millisecond)
}

// fakeRegistry restricts every guest to some hosts, and cannot read its record.
type fakeRegistry struct {
	deps.Registry
	allowed []string
	stopped atomic.Int32
}

func (*fakeRegistry) CancelLeaving(string, string) {}

func (f *fakeRegistry) Registered(guest string) bool {
	_, found := f.Lookup(guest)
	return found
}

func (f *fakeRegistry) Lookup(string) (registration.Entry, bool) {
	return registration.Entry{Guest: &registration.Guest{HA: &registration.Policy{Hosts: f.allowed}}}, true
}

func (*fakeRegistry) CheckNotDeleted(string) error { return nil }

func (*fakeRegistry) Refresh(context.Context, string) error { return errors.New("corrupt record") }

func (f *fakeRegistry) SetStopped(context.Context, string) error {
	f.stopped.Add(1)
	return nil
}

func TestHostingStartAndStop(t *testing.T) {
	suite.Ordinary(t)
	r := newHostingRig(t, "deaf")
	start := func(a api.StartArgs) string { return r.do(r.third, api.KindGuestStart, a) }
	stop := func(a api.StopArgs) string { return r.do(r.third, api.KindGuestStop, a) }
	vm1 := api.StartArgs{Guest: "vm1"}
	r.setMemory(r.a, 10)
	assert.Regexp(t, `^guest vm1 was started on kvm-b; considered kvm-a \(not enough memory`, start(vm1))
	assert.Equal(t, "refused: guest vm1 is already running on kvm-b", start(vm1))
	assert.Equal(t, "guest vm1 was stopped on kvm-b", stop(api.StopArgs{Guest: "vm1"}))
	assert.Equal(t, "guest vm1 is not running", stop(api.StopArgs{Guest: "vm1"}))
	assert.Regexp(t, "^refused: .*not enough memory", start(api.StartArgs{Guest: "vm1", On: "kvm-a"}))
	assert.Regexp(t, "^refused: .*unknown or down", start(api.StartArgs{Guest: "vm1", On: "kvm-x"}))
	assert.Regexp(t, "^refused: .*neither running nor defined", start(api.StartArgs{Guest: "none"}))
	assert.Regexp(t, "^refused: .*neither running nor defined", stop(api.StopArgs{Guest: "none"}))

	r.b.release.Set(firstRelease)
	assert.Regexp(t, `^guest vm1 was started on kvm-c.*kvm-b \(its virtlvm is too old`, start(vm1))
	assert.Equal(t, "guest vm1 was stopped on kvm-c; it was powered off at once, without a shutdown", stop(api.StopArgs{Guest: "vm1", Force: true}))
	assert.Regexp(t, "^guest vm1 was started on kvm-b; warning", start(api.StartArgs{Guest: "vm1", On: "kvm-b"}))
	assert.Equal(t, "guest vm1 was stopped on kvm-b", stop(api.StopArgs{Guest: "vm1"}))

	w := r.mustAsk(r.a, api.KindGuestStop, api.StopArgs{Guest: "deaf"}) // its time has long run out
	assert.Contains(t, w.end().Reason, "did not shut down within 5m0s")
	assert.Equal(t, "guest deaf was stopped on kvm-a; it was powered off at once, without a shutdown", stop(api.StopArgs{Guest: "deaf", Force: true}))
}

func TestHostingWithASilentHostAndARegistry(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	registry := &fakeRegistry{allowed: []string{"kvm-b"}}
	r.registry = registry
	r.setMemory(r.a, 100)
	r.setMemory(r.b, 50)
	_, err := r.ask(r.a, api.KindGuestStart, api.StartArgs{Guest: "vm1"})
	require.ErrorContains(t, err, "not one of the guest's allowed hosts")
	assert.Contains(t, r.mustAsk(r.b, api.KindGuestStart, api.StartArgs{Guest: "vm1"}).end().Reason, "corrupt record")

	r.a.StopDaemon() // the free lock shows that the guest is stopped
	assert.Equal(t, done, r.mustAsk(r.b, api.KindGuestStop, api.StopArgs{Guest: "vm1"}).end().Outcome)
	assert.EqualValues(t, 1, registry.stopped.Load())
	r.a.StartDaemon()
	r.startVM1()
	r.a.StopDaemon()
	for kind, args := range map[string]any{api.KindGuestStop: api.StopArgs{Guest: "vm1"}, api.KindGuestStart: api.StartArgs{Guest: "vm1"}} {
		_, err = r.ask(r.b, kind, args)
		require.ErrorContains(t, err, "cannot determine whether guest vm1 is running")
	}
}

func TestHostingDrainAndRestore(t *testing.T) {
	suite.Ordinary(t)
	r := newHostingRig(t, "vm1", "vm2", "vm3", "vm4")
	drain, mark := api.DrainArgs{Host: "kvm-a"}, placement.MarkIn(r.a.dir+"/state")
	assert.Regexp(t, `^failed: kvm-a is out of placement.*vm4 \(no destination: .*not enough memory.*migrated vm1 to kvm-b, vm2 to kvm-c, vm3 to kvm-b;`,
		r.do(r.b, api.KindHostDrain, drain))
	assert.True(t, mark.Drained())
	r.b.release.Set(firstRelease)
	r.setMemory(r.third, 0)
	assert.Regexp(t, `^failed: .*kvm-b \(its virtlvm is too old`, r.do(r.a, api.KindHostDrain, drain))
	assert.Equal(t, "kvm-a is drained; migrated vm4 to kvm-b", r.do(r.a, api.KindHostDrain, api.DrainArgs{Host: "kvm-a", To: "kvm-b"}))
	r.b.release.Set("")

	require.NoError(t, r.b.Virt.Destroy(ctx, "vm4"))
	assert.Contains(t, r.do(r.a, api.KindGuestStart, api.StartArgs{Guest: "vm4", On: "kvm-a"}), "it is drained")
	require.NotContains(t, r.do(r.a, api.KindGuestMigrate, api.MigrateArgs{Guest: "vm1", To: "kvm-c"}), ":")
	r.setMemory(r.a, 100)
	restore := api.HostRestoreArgs{Host: "kvm-a"}
	assert.Regexp(t, `^failed: kvm-a is in service.*vm3 \(not enough memory.*migrated vm1 from kvm-c, vm2 from kvm-c; no longer running: vm4`,
		r.do(r.b, api.KindHostRestore, restore))
	assert.False(t, mark.Drained())
	assert.Equal(t, "kvm-a is in service; migrated vm3 from kvm-b", r.do(r.a, api.KindHostRestore, restore))
	assert.Equal(t, "kvm-a is in service", r.do(r.a, api.KindHostRestore, restore))
	r.runsOn(r.a)
	assert.NoFileExists(t, r.third.dir+"/etc/libvirt/qemu/vm2.xml")
	assert.FileExists(t, r.third.dir+"/etc/libvirt/qemu/vm1.xml")
}

func TestHostingDrainRetriesOnce(t *testing.T) {
	suite.Ordinary(t)
	for failures, want := range map[int32]string{1: "^kvm-a is drained", 2: `^failed: .*not migrated: vm2 \(.*migrated vm1 to kvm-b`} {
		r := newHostingRig(t, "vm1", "vm2")
		var tries atomic.Int32
		r.c.Spy.Set(func(host string, call fakevirt.HookCall) {
			if host == "kvm-c" && call.Op == "prepare" && tries.Add(1) <= failures {
				r.third.qemus.FailNext.Store(true)
			}
		})
		assert.Regexp(t, want, r.do(r.a, api.KindHostDrain, api.DrainArgs{Host: "kvm-a"}))
		assert.EqualValues(t, 2, tries.Load())
	}
}

func TestHostingDrainInterrupted(t *testing.T) {
	suite.Ordinary(t)
	for name, tt := range map[string]struct {
		disturb func(r *hostingRig, id int64, open func())
		want    string
	}{
		"cancel": {func(r *hostingRig, id int64, open func()) {
			_, err := r.on[r.a].Cancel(ctx, id, api.CancelRequest{}, "test")
			require.NoError(r.t, err)
			open()
		}, `^cancelled.*vm2 \(its migration had not started`},
		"daemon restart": {func(r *hostingRig, _ int64, open func()) {
			r.on[r.a].stop()
			r.a.StopDaemon()
			r.a.StartDaemon()
			r.startManager(r.a)
			open()
		}, "^kvm-a is drained; migrated vm1 to kvm-b, vm2 to kvm-c$"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newHostingRig(t, "vm1", "vm2")
			open := r.holdMigrations()
			id := r.on[r.a].ask(t, api.KindHostDrain, api.DrainArgs{Host: "kvm-a", Parallel: 1}).ID
			r.awaitPhase(id, "0 of 2 guests migrated, migrating vm1")
			assert.Regexp(t, "^refused: ", r.do(r.a, api.KindHostRestore, api.HostRestoreArgs{Host: "kvm-a"}))
			tt.disturb(r, id, open)
			c := r.await(r.a, id)
			assert.Regexp(t, tt.want, c.Error+c.Outcome)
			assert.True(t, placement.MarkIn(r.a.dir+"/state").Drained())
		})
	}
}

// The power fails between the acceptance of a drain and its first step.
func TestHostingInvestigated(t *testing.T) {
	suite.Ordinary(t)
	r := newHostingRig(t, "vm1", "vm2")
	drain := r.mustAsk(r.a, api.KindHostDrain, api.DrainArgs{Host: "kvm-a"})
	restore := r.mustAsk(r.a, api.KindHostRestore, api.HostRestoreArgs{Host: "kvm-a"})
	stop := r.mustAsk(r.a, api.KindGuestStop, api.StopArgs{Guest: "vm1"})
	r.setMemory(r.b, 300)
	balance := r.mustAsk(r.a, api.KindClusterBalance, api.BalanceArgs{})
	shutdown := r.mustAsk(r.a, api.KindClusterShutdown, api.ShutdownArgs{})
	startup := r.mustAsk(r.a, api.KindClusterStart, api.ClusterStartArgs{})
	start := &work{kind: api.KindGuestStart, c: command.Command{Args: json.RawMessage(`{"guest":"vm1"}`), Executor: "kvm-a"}}
	r.on[r.a].stop()
	r.a.PowerCut()
	r.expire()
	for w, want := range map[*work]command.Outcome{drain: notDone, restore: notYet, stop: done, start: notDone, balance: notDone, shutdown: done, startup: notYet} {
		v, err := r.kind(r.b, w.kind).Investigate(ctx, w.c)
		if err != nil {
			v.Outcome = notYet
		}
		assert.Equal(t, want, v.Outcome, "%s: %s %v", w.kind, v.Reason, err)
	}

	r.boot()
	r.startManager(r.a)
	k := r.kind(r.a, api.KindHostDrain)
	require.NoError(t, k.(command.Tender).Tend(ctx, drain.c, command.Status{}))
	v, err := k.Finish(ctx, drain.c, command.Status{})
	require.NoError(t, err)
	assert.Equal(t, notDone, v.Outcome)
	assert.Contains(t, v.Reason, "guest vm1 is not running on kvm-a")
	assert.True(t, placement.MarkIn(r.a.dir+"/state").Drained())
}
