package setup_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/cli/setup"
	"virtlvm/internal/cli/setup/setuptest"
	"virtlvm/internal/san/lease"
)

var (
	defaultTiming = lease.Timing{IO: 10, Watchdog: 60}
	shortTiming   = lease.Timing{IO: 4, Watchdog: 30}
)

// shortening is about to get a recovery time of 70 s. Both hosts have sanlock 3.9, and kvm-a is in the lockspace with a timing.
func shortening(t *testing.T, theirs lease.Timing) (*fixture, *setuptest.Machine) {
	f := joining(t)
	f.opts.Recovery = 70 * time.Second
	f.Timing = defaultTiming
	other := f.cluster.Machines["kvm-a"]
	other.SanlockName = "kvm-a"
	other.Timing = theirs
	other.Lockspaces["lvm_vg_san"] = 1
	return f, other
}

func (f *fixture) leave(other *setuptest.Machine) {
	clear(other.Lockspaces)
	f.vg.Slots[0].Timestamp = 0
}

func TestRecoveryOfTheFirstHost(t *testing.T) {
	t.Parallel()
	f, other := shortening(t, defaultTiming)
	f.leave(other)

	plan := f.complete()
	assert.Equal(t, &setup.Recovery{IOTimeout: 4, WatchdogTimeout: 30, Takeover: 70, Outage: 24, Queueing: 32}, plan.Recovery)
	assert.Equal(t, shortTiming, f.Timing)
	assert.Contains(t, f.Changes, "systemctl stop sanlock wdmd", "wdmd must set the device anew")
	assert.Equal(t, "active", f.Units["wdmd"])
	assert.Contains(t, plan.Warnings[0], "more than 24 s")
	assert.Contains(t, plan.Warnings[1], "Run 'virtlvm setup --recovery 70s' on kvm-a too")

	f.opts.Recovery = 0
	assert.Empty(t, f.plan().Steps, "a setup without the option keeps it")
}

func TestRecoveryOfAFurtherHost(t *testing.T) {
	t.Parallel()
	f, _ := shortening(t, shortTiming)
	f.complete()
	assert.Equal(t, shortTiming, f.Timing)
}

func TestIOTimeoutChangesOneHostAtATime(t *testing.T) {
	t.Parallel()
	f, _ := shortening(t, lease.Timing{}) // Debian 12
	f.opts.Recovery = 110 * time.Second
	f.complete()
	assert.Equal(t, lease.Timing{IO: 5, Watchdog: 60}, f.Timing)
}

func TestRecoveryRefusals(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		theirs  lease.Timing
		prepare func(*fixture, *setuptest.Machine)
		want    string
	}{
		"a member has the default": {defaultTiming, func(*fixture, *setuptest.Machine) {}, "kvm-a runs with a watchdog timeout of 60 s"},
		"back to the default": {shortTiming, func(f *fixture, _ *setuptest.Machine) {
			f.Timing = shortTiming
			f.opts.Recovery = lease.DefaultRecovery
		}, "stop the guests, virtlvmd and the lockspaces of all hosts"},
		"a new host forgets the option": {
			shortTiming, func(f *fixture, _ *setuptest.Machine) { f.opts.Recovery = 0 },
			"run 'virtlvm setup --recovery 70s'",
		},
		"a member was tuned by hand": {
			lease.Timing{IO: 2, Watchdog: 10},
			func(f *fixture, _ *setuptest.Machine) { f.opts.Recovery = 0 },
			"watchdog_fire_timeout = 10",
		},
		"a member is silent": {
			shortTiming, func(f *fixture, _ *setuptest.Machine) { delete(f.cluster.Machines, "kvm-a") },
			"its timeout is unknown",
		},
		"a member is silent at the second attempt": {defaultTiming, func(f *fixture, _ *setuptest.Machine) {
			f.Timing = shortTiming
			delete(f.cluster.Machines, "kvm-a")
		}, "its timeout is unknown"},
		"another host answers": {shortTiming, func(_ *fixture, other *setuptest.Machine) { other.SanlockName = "kvm-z" }, "named kvm-z"},
		"Debian 12 there":      {lease.Timing{}, (*fixture).leave, "the sanlock of kvm-a has a fixed one"},
		"Debian 12 here":       {shortTiming, func(f *fixture, _ *setuptest.Machine) { f.Timing = lease.Timing{} }, "upgrade it to 3.9"},
		"this host holds locks": {shortTiming, func(f *fixture, _ *setuptest.Machine) {
			f.Timing = shortTiming
			f.complete()
			f.opts.Recovery = 80 * time.Second
		}, "holds locks"},
		"lvmlockd has its own timeout": {shortTiming, func(f *fixture, _ *setuptest.Machine) {
			f.Units["lvmlockd"] = "active"
			f.Write("/proc/7/cmdline", "/usr/sbin/lvmlockd\x00--foreground\x00--sanlock-timeout\x002\x00")
		}, "--sanlock-timeout"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f, other := shortening(t, tt.theirs)
			tt.prepare(f, other)
			_, err := f.tryPlan()
			require.ErrorContains(t, err, tt.want)
		})
	}
}

func TestHostThatJoinsAfterThePlanStopsTheChange(t *testing.T) {
	t.Parallel()
	f, other := shortening(t, defaultTiming)
	f.leave(other)
	plan, files := f.plan(), f.Files()

	other.Lockspaces["lvm_vg_san"] = 1
	require.ErrorContains(t, f.Apply(t.Context(), plan), "kvm-a runs with a watchdog timeout of 60 s")
	assert.Equal(t, files, f.Files())
}

func TestWatchdogThatRejectsTheTimeout(t *testing.T) {
	t.Parallel()
	f, _ := shortening(t, shortTiming)
	f.fail(100, "--lockstart", "lock start failed")
	require.ErrorContains(t, f.Apply(t.Context(), f.plan()), "the watchdog cannot be set to 30 s")
}
