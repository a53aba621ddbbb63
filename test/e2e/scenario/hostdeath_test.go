//go:build e2e

package scenario

import (
	"fmt"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
)

// longSinceBoot waits until a host has been up for so long that libvirt no longer starts guests by itself: before,
// a start waits for the lease of a silent host in place of being refused.
func (e *env) longSinceBoot(h *cluster.Host) {
	e.Helper()
	up, err := time.ParseDuration(e.must(h, "cut -d' ' -f1 /proc/uptime") + "s")
	require.NoError(e, err)
	left := 4*time.Minute + time.Second - up
	if left > 0 && e.c.Profile.Container {
		e.goesDown(h)
		require.NoError(e, h.AgeNextBoot())
		e.rejoin(h)
		return
	}
	e.meanwhile(func() { time.Sleep(left) })
}

// hostBKilled: the host that holds a volume loses power. Its guest starts elsewhere as
// soon as sanlock has declared the host dead, and not before; until then the administrator
// reads who holds the volume, and when to try again as soon as that is known.
func hostBKilled(e *env) {
	e.longSinceBoot(e.a)
	v := e.two
	g := disk("failover", v)
	e.define(g, e.a, e.b)
	e.start(e.b, g.Name)
	e.holds(e.b, v, cluster.ModeEX)
	e.counts(e.b, v)
	last, err := e.b.Counter(e.ctx, v)
	require.NoError(e, err)

	var killed time.Time
	e.beforeExpiry(func() {
		require.NoError(e, e.b.Kill())
		killed = time.Now()
		r := e.refused(e.a, g.Name, "kvm-b", v.Full())
		// sanlock takes kvm-b for alive still: it is asked to give the volume up, for up to twenty seconds.
		require.Less(e, r.Duration, 50*time.Second, "the refusal must come well before the hook deadline")

		// sanlock notices after eight I/O timeouts that kvm-b is silent.
		silence := 8 * e.c.Profile.IOTimeout()
		var told string
		require.NoError(e, cluster.Eventually(e.ctx, silence+24*time.Second, func() error {
			told = e.refused(e.a, g.Name, "kvm-b", v.Full()).Stderr
			if !strings.Contains(told, "try again") {
				return fmt.Errorf("the message does not say when to try again: %s", told)
			}
			return nil
		}))
	})

	// The leases expire when the watchdog has fired.
	require.NoError(e, e.a.RemoveGuest(e.ctx, g.Name))
	e.meanwhile(func() { time.Sleep(time.Until(killed.Add(e.c.Profile.LeaseExpiry() + 2*time.Second))) })
	e.define(g, e.a)
	require.NoError(e, cluster.Eventually(e.ctx, 100*time.Second, func() error {
		r, err := e.a.Virsh(e.ctx, "start", g.Name)
		if err == nil && r.Exit != 0 {
			require.Contains(e, r.Stderr, "kvm-b")
			err = fmt.Errorf("%.0f s after the power cut: %s", time.Since(killed).Seconds(), r.Output())
		}
		return err
	}))
	e.Logf("started on kvm-a %.0f s after the power cut of kvm-b", time.Since(killed).Seconds())
	e.holds(e.a, v, cluster.ModeEX)
	e.counts(e.a, v)
	n, err := e.a.Counter(e.ctx, v)
	require.NoError(e, err)
	require.GreaterOrEqual(e, n, last, "writes of the dead host are lost")
	e.destroy(e.a, g.Name)
	require.NoError(e, e.a.RemoveGuest(e.ctx, g.Name))
	e.released(v)

	// The dead host comes back and joins; its daemon or the harness starts the lockspace.
	e.meanwhile(func() { err = e.b.Boot(e.ctx) })
	require.NoError(e, err)
	require.NoError(e, e.b.StartLockspace(e.ctx))
	e.define(g, e.a)
	e.start(e.a, g.Name)
	e.refused(e.b, g.Name, "kvm-a", v.Full())
	e.destroy(e.a, g.Name)
	e.released(v)
}
