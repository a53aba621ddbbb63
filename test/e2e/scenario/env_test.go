//go:build e2e

package scenario

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
)

// patience is how long a scenario waits for what comes by itself: within seconds, where nothing
// else runs beside the emulated hosts.
const patience = 90 * time.Second

// env is what one scenario works with. Its methods fail the test by themselves.
type env struct {
	*testing.T
	disks
	ctx   context.Context
	c     *cluster.Cluster
	a, b  *cluster.Host
	hosts []*cluster.Host // that take part
}

// define makes a guest known on hosts.
func (e *env) define(g cluster.Guest, hosts ...*cluster.Host) {
	e.Helper()
	defines := make([]func() error, 0, len(hosts))
	for _, h := range hosts {
		defines = append(defines, func() error { return h.Define(e.ctx, g) })
	}
	require.NoError(e, cluster.Together(defines...))
}

// start starts a guest that must start.
func (e *env) start(h *cluster.Host, guest string) {
	e.Helper()
	r, err := h.Virsh(e.ctx, "start", guest)
	require.NoError(e, err)
	require.Zero(e, r.Exit, "virsh start %s on %s: %s", guest, h.Name, r.Output())
	e.Logf("start %s on %s: %.1f s", guest, h.Name, r.Duration.Seconds())
}

// destroy ends a guest.
func (e *env) destroy(h *cluster.Host, guest string) {
	e.Helper()
	r, err := h.Virsh(e.ctx, "destroy", guest)
	require.NoError(e, err)
	require.Zero(e, r.Exit, "virsh destroy %s on %s: %s", guest, h.Name, r.Output())
	e.Logf("destroy %s on %s: %.1f s", guest, h.Name, r.Duration.Seconds())
}

// refused starts a guest that must not start, and checks what the administrator reads.
func (e *env) refused(h *cluster.Host, guest string, words ...string) cluster.Result {
	e.Helper()
	r, err := h.Virsh(e.ctx, "start", guest)
	require.NoError(e, err)
	require.NotZero(e, r.Exit, "%s started on %s", guest, h.Name)
	e.Logf("refused on %s after %.1f s: %s", h.Name, r.Duration.Seconds(), r.Output())
	for _, w := range words {
		require.Contains(e, r.Stderr, w)
	}
	running, err := h.Guests(e.ctx, true)
	require.NoError(e, err)
	require.NotContains(e, running, guest)
	return r
}

// holds waits until a host holds a volume in a mode, by its lvmlockd, by the lease on disk
// as the other host reads it, and with the device there.
func (e *env) holds(h *cluster.Host, v cluster.Volume, mode string) {
	e.Helper()
	require.NoError(e, cluster.Eventually(e.ctx, patience, func() error { return e.check(h, v, mode) }))
}

func (e *env) check(h *cluster.Host, v cluster.Volume, mode string) error {
	reader := h
	for _, other := range e.hosts {
		if other != h && other.Running() {
			reader = other
		}
	}
	var state cluster.State
	var byLease string
	err := cluster.Together(
		func() (err error) { state, err = h.State(e.ctx); return err },
		func() (err error) { byLease, err = e.granted(h, reader, v); return err },
	)
	if err != nil {
		return err
	}
	if state.Mode(v) != mode || byLease != mode || state.Devices[v.Full()] != (mode != cluster.ModeOff) {
		return fmt.Errorf("%s on %s should be %s: lvmlockd says %s, the lock manager says %s, device there: %v",
			v.Full(), h.Name, mode, state.Mode(v), byLease, state.Devices[v.Full()])
	}
	return nil
}

// granted returns the mode of a host's lock according to dlm, or to the lease as reader sees it.
func (e *env) granted(h, reader *cluster.Host, v cluster.Volume) (string, error) {
	if e.c.Profile.DLM {
		return h.DLMMode(e.ctx, v)
	}
	lease, err := reader.Lease(e.ctx, v)
	switch {
	case lease.EX == h.ID:
		return cluster.ModeEX, err
	case slices.Contains(lease.SH, h.ID):
		return cluster.ModeSH, err
	}
	return cluster.ModeOff, err
}

// released waits until volumes are off on the hosts that run.
func (e *env) released(volumes ...cluster.Volume) {
	e.Helper()
	for _, v := range volumes {
		require.NoError(e, cluster.Eventually(e.ctx, patience, func() error {
			for _, h := range e.hosts {
				if !h.Running() {
					continue
				}
				if err := e.check(h, v, cluster.ModeOff); err != nil {
					return err
				}
			}
			return nil
		}))
	}
}

// counts proves that a guest with the boot sector runs, for its counter grows, and that nothing is lost of
// what it has written before, on this host or another.
func (e *env) counts(h *cluster.Host, v cluster.Volume) {
	e.Helper()
	var first uint32
	require.NoError(e, cluster.Eventually(e.ctx, patience, func() error {
		n, err := h.Counter(e.ctx, v)
		switch {
		case err != nil:
			return err
		case first == 0:
			first = n
		case n > first:
			return nil
		}
		return fmt.Errorf("the guest on %s does not write: its counter stays %d", h.Name, n)
	}))
	require.NoError(e, h.AllWritten(e.ctx, v))
}

// measures reports whether times on these hosts are worth a baseline.
func (e *env) measures() bool { return !e.c.Profile.Container }

// slowCopy is a bandwidth, in MiB/s, at which a copy of 32 MiB leaves time to disturb it.
func (e *env) slowCopy() string {
	if e.c.Profile.Container {
		return "2"
	}
	return "1"
}

// pause gives the hosts time for their work. The duration is that for emulated hosts.
func (e *env) pause(d time.Duration) { time.Sleep(e.c.Profile.Scale(d)) }

// beforeExpiry runs steps during which the leases of a host that they power off must not expire.
func (e *env) beforeExpiry(steps func()) {
	e.Helper()
	require.NoError(e, e.c.ProlongLeases(true))
	defer func() { assert.NoError(e, e.c.ProlongLeases(false)) }()
	steps()
}

// must runs a command on a host.
func (e *env) must(h *cluster.Host, command string) string {
	e.Helper()
	out, err := h.Must(e.ctx, command)
	require.NoError(e, err)
	return strings.TrimSpace(out)
}

// disk is a guest with one raw disk on a volume.
func disk(name string, v cluster.Volume) cluster.Guest {
	return cluster.Guest{Name: name, Disks: []cluster.Disk{{Source: v.Path()}}}
}
