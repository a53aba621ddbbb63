//go:build e2e

package scenario

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/e2e/cluster"
)

const (
	shortRecovery = 70 * time.Second
	// With it, a host keeps its guests for at least this time without storage.
	shortOutage   = 24 * time.Second
	recoveryGuest = "recovery"
	leaseDevice   = cluster.VG + "-lvmlock"
)

// TestRecovery runs with `setup --recovery 70s`, which it leaves on the hosts. RUNS is the number of failures in each scenario.
func TestRecovery(t *testing.T) {
	realSanlock.run(t,
		scenario{"change", changeRecovery, true},
		scenario{"power_cut", func(e *env) { repeatFailure(e, 2, (*recoveryEnv).cutPower) }, true},
		scenario{"lost_storage", func(e *env) { repeatFailure(e, len(leaseFaults()), (*recoveryEnv).loseStorage) }, true},
	)
}

// keepSanlockConf restores what setup has written, because the image's init replaces the file at each boot.
const keepSanlockConf = `set -e
cd /etc
cp sanlock/sanlock.conf sanlock/e2e.conf
mkdir -p systemd/system/sanlock.service.d
printf '[Service]\nExecStartPre=cp /etc/sanlock/e2e.conf /etc/sanlock/sanlock.conf\n' >systemd/system/sanlock.service.d/e2e.conf
sync`

// changeRecovery follows the order of the manual, and tries the shortcuts that would mix two watchdog timeouts.
func changeRecovery(e *env) {
	const setup = "virtlvm setup --yes --recovery "
	const leave = "systemctl stop 'virtlvmd*' && vgchange --lockstop"
	refused := func(h *cluster.Host, command, why string) {
		r, err := h.Run(e.ctx, command)
		require.NoError(e, err)
		e.Logf("%s on %s: %s", command, h.Name, r.Output())
		require.NotZero(e, r.Exit)
		require.Contains(e, r.Output(), why)
	}
	if e.must(e.a, "sanlock client status -D | grep -c watchdog_fire_timeout=30 || true") != "0" {
		return // an earlier scenario has changed it
	}

	e.must(e.a, leave)
	refused(e.a, setup+"70s", "kvm-b runs with a watchdog timeout of 60 s")
	e.must(e.b, leave)
	e.Log(e.must(e.a, setup+"70s"))
	refused(e.b, "virtlvm setup --yes", "virtlvm setup --recovery 70s")
	e.Log(e.must(e.b, setup+"70s"))
	for _, h := range e.hosts {
		e.must(h, keepSanlockConf)
		e.judged(h, "sanlock.timeouts", api.CheckPass, "recovery within 70 s, survives 24 s without storage")
	}
}

// recoveryEnv has a protected guest that writes once per second.
type recoveryEnv struct {
	*env
	witness       *cluster.Witness
	holder, other *cluster.Host
}

// repeatFailure lets the host of the guest fail RUNS times, so the hosts take turns.
func repeatFailure(e *env, defaultRuns int, fail func(r *recoveryEnv, run int)) {
	runs, err := strconv.Atoi(cmp.Or(os.Getenv("RUNS"), strconv.Itoa(defaultRuns)))
	require.NoError(e, err)
	changeRecovery(e)
	r := &recoveryEnv{env: e, holder: e.a, other: e.b}
	r.witness, err = e.c.NewWitness(e.ctx, e.a, e.one)
	require.NoError(e, err)
	e.define(disk(recoveryGuest, e.one), e.a)
	e.must(e.a, "virtlvm guest register "+recoveryGuest)
	e.start(e.a, recoveryGuest)

	for run := range runs {
		// This also forgets the earlier restarts, for each of which the other host would wait longer.
		e.await(r.holder, "virtlvm ha enable "+recoveryGuest)
		e.await(r.other, fmt.Sprintf("virtlvm ha status | grep -cE '^kvm-. +ready|%s +running +%s +protected' | grep -x 3",
			recoveryGuest, r.holder.Name))
		e.counts(r.holder, e.one)
		for _, h := range e.hosts {
			status := e.must(h, "sync; sanlock client status -D")
			require.Contains(e, status, "watchdog_fire_timeout=30")
			require.NotContains(e, status, " io_timeout=10")
		}
		fail(r, run)
		e.Logf("run %d of %d has passed", run+1, runs)
		r.holder, r.other = r.other, r.holder
	}
	e.counts(r.holder, e.one)
	e.destroy(r.holder, recoveryGuest)
	e.removeGuests(recoveryGuest)
}

// takeover is what the witness has seen, in the time since the fault.
type takeover struct {
	lastWrite  time.Duration // of the old guest
	lease      time.Duration // the other host owns it
	firstWrite time.Duration // of the new guest
}

// watch follows the volume until the new guest has written three times. It closes taken when the lease has changed hands, and
// fails if the old guest writes from then on.
func (r *recoveryEnv) watch(fault time.Time, last cluster.Sight, taken chan<- struct{}) (seen takeover, _ error) {
	old := last.Began
	for time.Since(fault) < sanPatience && r.ctx.Err() == nil {
		time.Sleep(20 * time.Millisecond)
		sight, err := r.witness.Look()
		if err != nil {
			return seen, err
		}
		at := time.Since(fault)
		if sight.Owner == r.other.ID && seen.lease == 0 {
			seen.lease = at
			close(taken)
		}

		hasWritten := sight.Counter != last.Counter || sight.Began != last.Began
		last = sight
		switch {
		case !hasWritten:
		case sight.Began == old && seen.lease != 0:
			return seen, fmt.Errorf("TWO WRITERS: %s has written after %s, but %s has had the lease since %s",
				r.holder.Name, at, r.other.Name, seen.lease)
		case sight.Began == old:
			seen.lastWrite = at
		case seen.lease == 0:
			return seen, fmt.Errorf("a new guest writes after %s, but %s does not have the lease", at, r.other.Name)
		case sight.Counter >= sight.Began+3:
			seen.firstWrite = cmp.Or(seen.firstWrite, at)
			return seen, nil
		default:
			seen.firstWrite = cmp.Or(seen.firstWrite, at)
		}
	}
	return seen, fmt.Errorf("%s has not taken the guest over: %+v", r.other.Name, seen)
}

// failOver injects a fault, and repairs the holder as soon as the other host has the lease, while its guest starts.
func (r *recoveryEnv) failOver(inject, repair func()) (fault time.Time, seen takeover) {
	before, err := r.witness.Look()
	require.NoError(r, err)
	require.Equal(r, r.holder.ID, before.Owner)

	taken, done := make(chan struct{}), make(chan struct{})
	fault = time.Now()
	go func() {
		defer close(done)
		seen, err = r.watch(fault, before, taken)
	}()
	inject()
	select {
	case <-taken:
		repair()
	case <-done:
	}
	<-done
	require.NoError(r, err)
	if !r.holder.Running() {
		r.boot(r.holder)
	}
	require.NoError(r, r.holder.StartLockspace(r.ctx))
	require.Equal(r, []*cluster.Host{r.other}, r.runners(recoveryGuest))
	return fault, seen
}

// cutPower times a restart, up to the moment at which libvirt executes QEMU.
func (r *recoveryEnv) cutPower(int) {
	cut, seen := r.failOver(func() { require.NoError(r, r.holder.Kill()) }, func() {})
	stamp := r.must(r.other, `date +%s%3N -d "$(grep ': starting up' /var/log/libvirt/qemu/`+recoveryGuest+`.log | tail -n 1 | cut -c1-28)"`)
	milliseconds, err := strconv.ParseInt(stamp, 10, 64)
	require.NoError(r, err)
	launch := time.UnixMilli(milliseconds).Sub(cut)

	r.value("recovery_lease", seen.lease)
	r.value("recovery_qemu_launch", launch)
	r.value("recovery_first_write", seen.firstWrite)
	r.ratio("recovery_ratio", launch.Seconds()/(shortRecovery+5*time.Second).Seconds(), 1)
}

// leaseFault takes the leases from a host. The guest's disk keeps working, because a host that cannot write would prove nothing.
type leaseFault struct {
	name, command string
	// cannotKill makes `virtlvm lease-lost` fail until the next boot, so only the watchdog stops the guest.
	cannotKill bool
}

func leaseFaults() []leaseFault {
	const fail = "dmsetup wipe_table --force --nolockfs " + leaseDevice
	const hang = "dmsetup suspend --nolockfs --noflush " + leaseDevice
	return []leaseFault{{"errors", fail, false}, {"hang, no kill", hang, true}, {"errors, no kill", fail, true}, {"hang", hang, false}}
}

// loseStorage shifts the faults in each round, so that both hosts have all of them.
func (r *recoveryEnv) loseStorage(run int) {
	faults := leaseFaults()
	f := faults[(run+run/len(faults))%len(faults)]
	r.must(r.holder, "dmsetup table "+leaseDevice+" >/run/leases.table")
	if f.cannotKill {
		r.must(r.holder, "mount --bind /bin/false /usr/bin/virtlvm")
	}

	ctx, cancel := context.WithCancel(r.ctx)
	defer cancel()
	ended := make(chan time.Duration, 1)
	go func(h *cluster.Host, began time.Time) {
		after, _ := h.Ended(ctx, began) // 0 if the host has survived
		ended <- after
	}(r.holder, time.Now())

	var reset time.Duration
	_, seen := r.failOver(func() { r.must(r.holder, f.command) }, func() {
		if !f.cannotKill {
			cancel()
		}
		timeout := time.AfterFunc(patience, cancel)
		defer timeout.Stop()
		reset = <-ended
		if reset != 0 {
			r.boot(r.holder)
			return
		}
		require.False(r, f.cannotKill, "the watchdog has not reset %s", r.holder.Name)
		require.NotContains(r, r.runners(recoveryGuest), r.holder)
		r.must(r.holder, fmt.Sprintf("! dmsetup info %[1]s || { dmsetup load %[1]s /run/leases.table && dmsetup resume --noflush %[1]s; }",
			leaseDevice))
	})
	r.Logf("%s on %s: last write %.1f s, reset %.1f s, lease on %s %.1f s, first write there %.1f s", f.name, r.holder.Name,
		seen.lastWrite.Seconds(), reset.Seconds(), r.other.Name, seen.lease.Seconds(), seen.firstWrite.Seconds())
	require.Greater(r, seen.lastWrite, shortOutage/2, "the guest has not written during the fault, so the run proves nothing")
}
