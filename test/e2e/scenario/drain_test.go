//go:build e2e

package scenario

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/e2e/cluster"
)

func TestHADrain(t *testing.T) {
	run(t, scenario{"drain", drainAndRestore, true})
}

func drainAndRestore(e *env) {
	third := e.hosts[2]
	names := []string{"drain1", "drain2", "drain3", "drain4"}
	volumes, err := e.c.CreateVolumes(e.ctx, 32, names...)
	require.NoError(e, err)
	require.NoError(e, e.a.MakeBootable(e.ctx, volumes...))
	runOn := func(h *cluster.Host) []string {
		running, err := h.Guests(e.ctx, true)
		require.NoError(e, err)
		return running
	}

	// The baseline also brings the guests to kvm-a.
	var bare time.Duration
	first := e.a
	if e.measures() {
		first = e.b
	}
	for i, name := range names {
		e.define(disk(name, volumes[i]), e.a, e.b)
		e.start(first, name)
	}
	if e.measures() {
		for _, name := range names {
			r := e.migrate(e.b, e.a, name)
			require.Zero(e, r.Exit)
			bare += r.Duration
		}
	}
	for _, v := range volumes {
		e.holds(e.a, v, cluster.ModeEX)
	}
	e.Log(e.must(third, "virtlvm host drain "+e.a.Name+" --plan"))
	begin := time.Now()
	e.Log(e.must(e.a, "virtlvm host drain "+e.a.Name))
	if took := time.Since(begin); e.measures() {
		e.value("drain_virtlvm", took)
		e.value("drain_virsh", bare)
		e.ratio("drain_ratio", took.Seconds()/bare.Seconds(), 1.1)
	}
	require.Empty(e, runOn(e.a))

	e.goesDown(e.a)
	e.boot(e.a)
	require.NoError(e, e.a.StartLockspace(e.ctx))
	require.NoError(e, cluster.Eventually(e.ctx, patience, func() error {
		var hosts []api.Host
		err := e.b.Ask(e.ctx, &hosts, "host", "list")
		for _, h := range hosts {
			if h.Name == e.a.Name && h.Daemon != nil && h.Daemon.Drained {
				return nil
			}
		}
		return fmt.Errorf("%s is not listed as drained: %+v, %w", e.a.Name, hosts, err)
	}))

	e.define(disk("vm1", e.one), e.a, e.b)
	require.Regexp(e, `started\s+on\s+kvm-b(?s:.*)it\s+is\s+drained`, e.must(third, "virtlvm guest start vm1"))
	e.Log(e.must(e.a, "virtlvm guest stop vm1 --force")) // the boot sector ignores ACPI
	e.released(e.one)

	e.Log(e.must(e.b, "virtlvm host restore --parallel 2 "+e.a.Name))
	require.ElementsMatch(e, names, runOn(e.a))
	e.counts(e.a, volumes[0])
	for _, name := range names {
		e.destroy(e.a, name)
	}
	e.released(volumes...)
	require.NoError(e, e.c.RemoveVolumes(e.ctx, volumes...))
}
