//go:build e2e

package scenario

import (
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/e2e/cluster"
)

func TestHARestart(t *testing.T) {
	run(t, scenario{"registered", registeredGuest, true}, scenario{"failures", automaticRestart, true})
}

// starts times three starts of a guest, or one on hosts that do not measure, and leaves it stopped.
func (e *env) starts(h *cluster.Host, guest string) (times []time.Duration) {
	for len(times) == 0 || e.measures() && len(times) < 3 {
		times = append(times, e.took(h, "virsh -q start "+guest))
		e.destroy(h, guest)
	}
	return times
}

func (e *env) unregisterAll() {
	for _, h := range e.hosts {
		if h.Running() {
			require.NoError(e, h.Rejoin(e.ctx))
		}
	}
	var all api.ClusterGuests
	require.NoError(e, e.b.Ask(e.ctx, &all, "guest", "list", "--cluster"))
	for _, g := range all.Guests {
		if g.HA != nil {
			e.must(e.b, "virtlvm ha disable "+g.Name)
		}
	}
	e.Log(e.must(e.b, "virtlvm guest unregister --all"))
}

func registeredGuest(e *env) {
	third := e.hosts[2]
	defer e.unregisterAll()
	e.define(disk("vm1", e.one), e.a)
	bare := e.starts(e.a, "vm1")
	e.Log(e.must(e.b, "virtlvm guest register vm1"))
	registered := e.starts(e.a, "vm1")
	e.value("start_registered", median(registered))
	e.value("start_unregistered", median(bare))
	e.ratio("registered_start_ratio", median(registered).Seconds()/median(bare).Seconds(), 1.15)

	// A start right after an edit elsewhere may be refused, but never runs the old definition.
	e.must(e.b, "virsh -q desc vm1 --config edited-on-b")
	require.NoError(e, cluster.Eventually(e.ctx, patience, func() error {
		_, err := third.Must(e.ctx, "virsh -q start vm1")
		e.Log("start on the third host:", err)
		return err
	}))
	require.Equal(e, "edited-on-b", e.must(third, "virsh -q desc vm1 --live"))
	e.refused(e.a, "vm1", "held exclusively by "+third.Name)

	require.Zero(e, e.migrate(third, e.a, "vm1").Exit)
	e.holds(e.a, e.one, cluster.ModeEX)
	e.must(e.b, "virsh -q desc vm1 --config edited-while-running")
	require.NoError(e, cluster.Eventually(e.ctx, patience, func() error {
		_, err := third.Must(e.ctx, "grep -q edited-while-running /etc/libvirt/qemu/vm1.xml")
		return err
	}))
	list := e.must(third, "virtlvm guest list --cluster")
	e.Log(list)
	require.Regexp(e, `vm1\s+running\s+kvm-a\s+yes`, list)
	e.destroy(e.a, "vm1")
}

// runners returns the hosts on which a guest has a QEMU process.
func (e *env) runners(guest string) (hosts []*cluster.Host) {
	for _, h := range e.hosts {
		if h.Running() && e.must(h, "pgrep -cf '[g]uest="+guest+",' || true") != "0" {
			hosts = append(hosts, h)
		}
	}
	return hosts
}

// restartedAt waits until a host reports the restart of a guest, and returns that host and its uptime then. since
// excludes the reports of an earlier run on the same hosts.
func (e *env) restartedAt(guest, from string, since time.Time) (host *cluster.Host, uptime float64) {
	find := fmt.Sprintf(`journalctl --since @%d -u virtlvmd -o short-monotonic -g 'restarted %s, which last ran on %s' -q | tr -d '[]' | awk 'END { print $1 }'`, since.Unix(), guest, from)
	require.NoError(e, cluster.Eventually(e.ctx, 5*time.Minute, func() (err error) {
		e.pause(10 * time.Second) // the hosts need the processors
		for _, host = range e.runners(guest) {
			if uptime, err = strconv.ParseFloat(e.must(host, find), 64); err == nil {
				return nil
			}
		}
		return fmt.Errorf("%s has not been restarted", guest)
	}))
	return host, uptime
}

func automaticRestart(e *env) {
	third, began := e.hosts[2], time.Now()
	volumes, err := e.c.CreateVolumes(e.ctx, 32, "ha-tpm")
	require.NoError(e, err)
	require.NoError(e, e.b.MakeBootable(e.ctx, volumes...))
	disks := map[string]cluster.Volume{"vm1": e.one, "tpm": volumes[0]}
	defer func() { require.NoError(e, e.c.RemoveVolumes(e.ctx, volumes...)) }()
	defer e.unregisterAll()
	e.define(disk("vm1", e.one), e.a)
	e.define(disk("vm2", e.two), e.a)
	e.defineWith(e.a, "tpm", "", `<tpm model='tpm-tis'><backend type='emulator' version='2.0'/></tpm><disk type='block' device='disk'>
		<driver name='qemu' type='raw' cache='none'/><source dev='`+volumes[0].Path()+`'/><target dev='vda' bus='virtio'/></disk>`)
	bare := e.took(e.a, "virsh -q start vm1")
	e.start(e.a, "tpm")
	e.start(e.a, "vm2")
	e.Log(e.must(e.a, "virtlvm guest register --all"))
	e.Log(e.must(third, "virtlvm ha enable vm1 --priority 10"))
	e.must(e.a, "virtlvm ha enable vm2 && virtlvm ha enable tpm")

	e.must(e.a, "pkill -9 -f '[g]uest=vm2,'")
	host, _ := e.restartedAt("vm2", e.a.Name, began)
	e.destroy(host, "vm2")

	// A partition that outlasts the leases restarts nothing.
	require.NoError(e, e.a.Isolate(e.ctx))
	expiry := e.c.Profile.LeaseExpiry()
	time.Sleep(expiry + 15*time.Second)
	e.Log(e.must(e.b, "virtlvm ha status"))
	for guest := range disks {
		require.Equal(e, []*cluster.Host{e.a}, e.runners(guest))
	}

	// The marker stands for a TPM command, which the boot sector cannot send.
	tpm := "/var/lib/libvirt/swtpm/" + cluster.Guest{Name: "tpm"}.UUID() + "/tpm2"
	e.must(e.a, "echo newest >"+tpm+"/marker && chown --reference="+tpm+" "+tpm+"/marker")
	time.Sleep(10 * time.Second)
	counters := map[string]uint32{}
	for guest, v := range disks {
		counters[guest], err = e.a.Counter(e.ctx, v)
		require.NoError(e, err)
	}
	e.beforeExpiry(func() {
		require.NoError(e, e.a.Kill())
		time.Sleep(expiry / 2)
		e.Log(e.await(e.b, `virtlvm ha status vm1 | grep -E 'vm1\s+unknown\s+kvm-a\s+waiting'`))
	})

	host, at := e.restartedAt("vm1", e.a.Name, began)
	lastLive, err := strconv.ParseFloat(e.must(host, `sanlock client host_status -D | awk -F= '/^[0-9]+ / { on = /^1 / } on && /last_live=/ { print $2 }'`), 64)
	require.NoError(e, err)
	took := time.Duration((at - lastLive - e.c.Profile.SanlockExpiry().Seconds()) * float64(time.Second))
	e.value("restart_after_expiry", took)
	e.value("restart_virsh", bare)
	e.ratio("restart_ratio", took.Seconds()/bare.Seconds(), 1.5)
	host, _ = e.restartedAt("tpm", e.a.Name, began)
	require.Equal(e, "newest", e.must(host, "cat "+tpm+"/marker"))
	require.NotContains(e, e.must(host, "cat /var/log/swtpm/libvirt/qemu/tpm-swtpm.log"), "manufacturing", "a new TPM was created")

	e.boot(e.a)
	require.NoError(e, e.a.StartLockspace(e.ctx))
	require.NoError(e, cluster.Eventually(e.ctx, patience, func() error { // it fails until the lockspace is usable
		_, err := e.a.Must(e.ctx, "virtlvm ha status | grep -E 'vm1 +running +kvm-[bc] +protected'")
		return err
	}))
	require.Empty(e, e.runners("vm2"), "it was stopped on purpose")
	for guest, v := range disks {
		on := e.runners(guest)
		require.Len(e, on, 1)
		require.False(e, slices.Contains(on, e.a))
		n, err := on[0].Counter(e.ctx, v)
		require.NoError(e, err)
		require.GreaterOrEqual(e, n, counters[guest])
		e.counts(on[0], v)
		e.destroy(on[0], guest)
	}
}
