package hosts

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
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
)

// holdMigrations makes migrations wait until open is called or their job is stopped.
func holdMigrations(r *rig.HostingRig) (open func()) {
	var opened atomic.Bool
	r.Step = func(s fakevirt.Step) error {
		for s == fakevirt.StepPerforming && !opened.Load() {
			time.Sleep(5 * time.Millisecond)
		}
		return nil
	}
	r.T.Cleanup(func() { opened.Store(true) })
	return func() { opened.Store(true) }
}

func awaitPhase(r *rig.HostingRig, id int64, phase string) {
	require.Eventually(r.T, func() bool {
		c, _ := r.On[r.A].View(ctx, id, false)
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

func (*fakeRegistry) CancelRestart(string) bool { return false }

func (f *fakeRegistry) Registered(guest string) bool {
	_, found := f.Lookup(guest)
	return found
}

func (f *fakeRegistry) Lookup(string) (registration.Entry, bool) {
	return registration.Entry{Guest: &registration.Guest{HA: &registration.Policy{Hosts: f.allowed}}}, true
}

func (*fakeRegistry) Entries() []registration.Entry { return nil }

func (*fakeRegistry) Reread(context.Context, string, ...string) error { return nil }

func (*fakeRegistry) CheckNotDeleted(string) error { return nil }

func (*fakeRegistry) Refresh(context.Context, string) error { return errors.New("corrupt record") }

func (f *fakeRegistry) SetStopped(context.Context, string) error {
	f.stopped.Add(1)
	return nil
}

func TestHostingStartAndStop(t *testing.T) {
	suite.Ordinary(t)
	r := rig.NewHostingRig(t, "deaf")
	start := func(a api.StartArgs) string { return r.Do(r.Third, api.KindGuestStart, a) }
	stop := func(a api.StopArgs) string { return r.Do(r.Third, api.KindGuestStop, a) }
	vm1 := api.StartArgs{Guest: "vm1"}
	r.SetMemory(r.A, 10)
	assert.Regexp(t, `^guest vm1 was started on kvm-b; considered kvm-a \(not enough memory`, start(vm1))
	assert.Equal(t, "refused: guest vm1 is already running on kvm-b", start(vm1))
	assert.Equal(t, "guest vm1 was stopped on kvm-b", stop(api.StopArgs{Guest: "vm1"}))
	assert.Equal(t, "guest vm1 is not running", stop(api.StopArgs{Guest: "vm1"}))
	assert.Regexp(t, "^refused: .*not enough memory", start(api.StartArgs{Guest: "vm1", On: "kvm-a"}))
	assert.Regexp(t, "^refused: .*unknown or down", start(api.StartArgs{Guest: "vm1", On: "kvm-x"}))
	assert.Regexp(t, "^refused: .*neither running nor defined", start(api.StartArgs{Guest: "none"}))
	assert.Regexp(t, "^refused: .*neither running nor defined", stop(api.StopArgs{Guest: "none"}))

	assert.Regexp(t, "^guest vm1 was started on kvm-c", start(api.StartArgs{Guest: "vm1", On: "kvm-c"}))
	assert.Equal(t, "guest vm1 was stopped on kvm-c; it was powered off at once, without a shutdown",
		stop(api.StopArgs{Guest: "vm1", Force: true}))

	w := r.MustAsk(r.A, api.KindGuestStop, api.StopArgs{Guest: "deaf"}) // its time has long run out
	assert.Contains(t, w.End().Reason, "did not shut down within 5m0s")
	assert.Equal(t, "guest deaf was stopped on kvm-a; it was powered off at once, without a shutdown",
		stop(api.StopArgs{Guest: "deaf", Force: true}))
}

func TestHostingWithASilentHostAndARegistry(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	registry := &fakeRegistry{allowed: []string{"kvm-b"}}
	r.Registry = registry
	r.SetMemory(r.A, 100)
	r.SetMemory(r.B, 50)
	_, err := r.Ask(r.A, api.KindGuestStart, api.StartArgs{Guest: "vm1"})
	require.ErrorContains(t, err, "not one of the guest's allowed hosts")
	assert.Contains(t, r.MustAsk(r.B, api.KindGuestStart, api.StartArgs{Guest: "vm1"}).End().Reason, "corrupt record")

	r.A.StopDaemon() // the free lock shows that the guest is stopped
	assert.Equal(t, command.Done, r.MustAsk(r.B, api.KindGuestStop, api.StopArgs{Guest: "vm1"}).End().Outcome)
	assert.NotZero(t, registry.stopped.Load())
	r.A.StartDaemon()
	r.StartVM1()
	r.A.StopDaemon()
	for kind, args := range map[string]any{api.KindGuestStop: api.StopArgs{Guest: "vm1"}, api.KindGuestStart: api.StartArgs{Guest: "vm1"}} {
		_, err = r.Ask(r.B, kind, args)
		require.ErrorContains(t, err, "cannot determine whether guest vm1 is running")
	}
}

func TestHostingDrainAndRestore(t *testing.T) {
	suite.Ordinary(t)
	r := rig.NewHostingRig(t, "vm1", "vm2", "vm3", "vm4")
	drain, mark := api.DrainArgs{Host: "kvm-a"}, placement.MarkIn(r.A.Dir+"/state")
	assert.Regexp(t,
		`^failed: kvm-a is out of placement.*vm4 \(no destination: .*not enough memory.*migrated vm1 to kvm-b, vm2 to kvm-c, vm3 to kvm-b;`,
		r.Do(r.B, api.KindHostDrain, drain))
	assert.True(t, mark.Drained())
	r.SetMemory(r.B, 1000)
	assert.Equal(t, "kvm-a is drained; migrated vm4 to kvm-b", r.Do(r.A, api.KindHostDrain, api.DrainArgs{Host: "kvm-a", To: "kvm-b"}))

	require.NoError(t, r.B.Virt.Destroy(ctx, "vm4"))
	assert.Contains(t, r.Do(r.A, api.KindGuestStart, api.StartArgs{Guest: "vm4", On: "kvm-a"}), "it is drained")
	require.NotContains(t, r.Do(r.A, api.KindGuestMigrate, api.MigrateArgs{Guest: "vm1", To: "kvm-c"}), ":")
	r.SetMemory(r.A, 100)
	restore := api.HostRestoreArgs{Host: "kvm-a"}
	assert.Regexp(t, `^failed: kvm-a is in service.*vm3 \(not enough memory.*migrated vm1 from kvm-c, vm2 from kvm-c; no longer running: vm4`,
		r.Do(r.B, api.KindHostRestore, restore))
	assert.False(t, mark.Drained())
	assert.Equal(t, "kvm-a is in service; migrated vm3 from kvm-b", r.Do(r.A, api.KindHostRestore, restore))
	assert.Equal(t, "kvm-a is in service", r.Do(r.A, api.KindHostRestore, restore))
	r.RunsOn(r.A)
	assert.NoFileExists(t, r.Third.Dir+"/etc/libvirt/qemu/vm2.xml")
	assert.FileExists(t, r.Third.Dir+"/etc/libvirt/qemu/vm1.xml")
}

func TestHostingDrainRetriesOnce(t *testing.T) {
	suite.Ordinary(t)
	for failures, want := range map[int32]string{1: "^kvm-a is drained", 2: `^failed: .*not migrated: vm2 \(.*migrated vm1 to kvm-b`} {
		r := rig.NewHostingRig(t, "vm1", "vm2")
		var tries atomic.Int32
		r.Cluster.Spy.Set(func(host string, call fakevirt.HookCall) {
			if host == "kvm-c" && call.Op == "prepare" && tries.Add(1) <= failures {
				r.Third.QEMUs.FailNext.Store(true)
			}
		})
		assert.Regexp(t, want, r.Do(r.A, api.KindHostDrain, api.DrainArgs{Host: "kvm-a"}))
		assert.EqualValues(t, 2, tries.Load())
	}
}

func TestHostingDrainInterrupted(t *testing.T) {
	suite.Ordinary(t)
	for name, tt := range map[string]struct {
		disturb func(r *rig.HostingRig, id int64, open func())
		want    string
	}{
		"cancel": {func(r *rig.HostingRig, id int64, open func()) {
			_, err := r.On[r.A].Cancel(ctx, id, api.CancelRequest{}, "test")
			require.NoError(r.T, err)
			open()
		}, `^cancelled.*vm2 \(its migration had not begun`},
		"daemon restart": {func(r *rig.HostingRig, _ int64, open func()) {
			r.On[r.A].End()
			r.A.StopDaemon()
			r.A.StartDaemon()
			r.StartManager(r.A)
			open()
		}, "^kvm-a is drained; migrated vm1 to kvm-b, vm2 to kvm-c$"},
	} {
		t.Run(name, func(t *testing.T) {
			r := rig.NewHostingRig(t, "vm1", "vm2")
			open := holdMigrations(r)
			var isHeld atomic.Bool
			hold := r.Step
			r.Step = func(s fakevirt.Step) error {
				isHeld.CompareAndSwap(false, s == fakevirt.StepPerforming)
				return hold(s)
			}
			id := r.On[r.A].Ask(t, api.KindHostDrain, api.DrainArgs{Host: "kvm-a", Parallel: 1}).ID
			awaitPhase(r, id, "0 of 2 guests migrated, migrating vm1")
			require.Eventually(t, isHeld.Load, 2*time.Minute, 10*time.Millisecond, "until then, the destination needs the source's daemon")
			assert.Regexp(t, "^refused: ", r.Do(r.A, api.KindHostRestore, api.HostRestoreArgs{Host: "kvm-a"}))
			tt.disturb(r, id, open)
			c := r.Await(r.A, id)
			assert.Regexp(t, tt.want, c.Error+c.Outcome)
			assert.True(t, placement.MarkIn(r.A.Dir+"/state").Drained())
		})
	}
}

// The power fails between the acceptance of a drain and its first step.
func TestHostingInvestigated(t *testing.T) {
	suite.Ordinary(t)
	r := rig.NewHostingRig(t, "vm1", "vm2")
	drain := r.MustAsk(r.A, api.KindHostDrain, api.DrainArgs{Host: "kvm-a"})
	restore := r.MustAsk(r.A, api.KindHostRestore, api.HostRestoreArgs{Host: "kvm-a"})
	stop := r.MustAsk(r.A, api.KindGuestStop, api.StopArgs{Guest: "vm1"})
	r.SetMemory(r.B, 300)
	balance := r.MustAsk(r.A, api.KindClusterBalance, api.BalanceArgs{})
	shutdown := r.MustAsk(r.A, api.KindClusterShutdown, api.ShutdownArgs{})
	startup := r.MustAsk(r.A, api.KindClusterStart, api.ClusterStartArgs{})
	start := &rig.Work{Kind: api.KindGuestStart, Command: command.Command{Args: json.RawMessage(`{"guest":"vm1"}`), Executor: "kvm-a"}}
	r.On[r.A].End()
	r.A.PowerCut()
	r.Expire()
	for w, want := range map[*rig.Work]command.Outcome{
		drain: command.NotDone, restore: command.NotYet, stop: command.Done, start: command.NotDone, balance: command.NotDone,
		shutdown: command.Done, startup: command.NotYet,
	} {
		v, err := r.Kind(r.B, w.Kind).Investigate(ctx, w.Command)
		if err != nil {
			v.Outcome = command.NotYet
		}
		assert.Equal(t, want, v.Outcome, "%s: %s %v", w.Kind, v.Reason, err)
	}

	r.BootA()
	r.StartManager(r.A)
	k := r.Kind(r.A, api.KindHostDrain)
	require.NoError(t, k.(command.WhileRunner).WhileRunning(ctx, drain.Command, command.Status{}))
	v, err := k.Finish(ctx, drain.Command, command.Status{})
	require.NoError(t, err)
	assert.Equal(t, command.NotDone, v.Outcome)
	assert.Contains(t, v.Reason, "guest vm1 is not running")
	assert.True(t, placement.MarkIn(r.A.Dir+"/state").Drained())
}
