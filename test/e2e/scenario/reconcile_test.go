//go:build e2e

package scenario

import (
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/e2e/cluster"
)

// TestHAReconcile disturbs three commands at once, which kvm-c has submitted and kvm-a runs: a migration to kvm-b, a
// migration with volumes to kvm-b, and a live volume move.
func TestHAReconcile(t *testing.T) {
	defer withoutSecond(t)
	run(t,
		scenario{"origin_disconnects", originDisconnects, true},
		scenario{"after_deadline", afterDeadline, true},
		scenario{"origin_restarts", originRestarts, true},
		scenario{"executor_dies", executorDies, true},
	)
}

// transfers are the three commands.
type transfers struct {
	*env
	origin   *cluster.Host
	commands []api.Command
}

// startTransfers submits the commands, and keeps them from completing until release.
func (e *env) startTransfers(options ...string) (_ *transfers, cleanUp func()) {
	s := &transfers{env: e, origin: e.hosts[2]}
	e.second()
	removeMigrant := e.defineMigrant()
	e.define(disk("vm1", e.one), e.a, e.b)
	e.define(disk("vm2", e.two), e.a, e.b)
	for _, guest := range []string{"vm1", "vm2", migrant} {
		e.start(e.a, guest)
	}
	require.NoError(e, e.a.WriteDisk(e.ctx, "vm2", 0, 0x6d, 8<<20, 24<<20))
	// Only libvirt's migration ports are slowed down, so that the daemons can still communicate.
	e.must(e.a, `set -e
tc qdisc replace dev eth1 root handle 1: htb
tc class replace dev eth1 parent 1: classid 1:1 htb rate 24kbit quantum 1500
tc filter add dev eth1 parent 1: protocol ip u32 match ip dport 49152 0xffc0 flowid 1:1`)
	s.submit(options, "volume", "move", e.two.Full(), "--to-vg", cluster.Second, "--bandwidth", "1")
	s.until(e.a, "virsh -q blockjob vm2 vda --bytes --bandwidth 1024")
	s.submit(options, "guest", "move", migrant, "--to-host", e.b.Name, "--to-vg", cluster.VG)
	s.until(e.a, "virsh qemu-monitor-command --hmp "+migrant+" info block-jobs | grep -q mirror")
	s.submit(options, "guest", "migrate", "vm1", e.b.Name)
	s.until(e.a, "virsh domjobinfo vm1 | grep -q 'Memory processed'")
	return s, func() {
		if !e.a.Running() {
			s.rejoin(e.a)
		}
		s.release()
		removeMigrant()
		e.restored(e.two)
	}
}

func (s *transfers) submit(options []string, words ...string) {
	var c api.Command
	require.NoError(s, s.origin.Ask(s.ctx, &c, slices.Concat(words, options, []string{"--host", s.a.Name, "--detach"})...))
	require.NotZero(s, c.ID, "%v was refused", words)
	s.commands = append(s.commands, c)
}

// until repeats a shell command until it succeeds.
func (e *env) until(h *cluster.Host, command string) {
	e.Helper()
	require.NoError(e, cluster.Eventually(e.ctx, 8*time.Minute, func() error {
		_, err := h.Must(e.ctx, command)
		if err != nil {
			e.pause(3 * time.Second)
		}
		return err
	}))
}

// rejoin boots a host and waits for its lockspace.
func (e *env) rejoin(h *cluster.Host) {
	e.boot(h)
	require.NoError(e, h.StartLockspace(e.ctx))
}

func (s *transfers) release() {
	s.must(s.a, "tc qdisc del dev eth1 root; virsh -q blockjob vm2 vda --bandwidth 0; true")
}

// reach waits until the journal of a host shows one of the states in the history of each command.
func (s *transfers) reach(h *cluster.Host, states ...string) (rows []api.Command) {
	s.Helper()
	for _, c := range s.commands {
		id := c.PeerID
		if h == s.origin {
			id = c.ID
		}
		var row api.Command
		require.NoError(s, cluster.Eventually(s.ctx, 8*time.Minute, func() error {
			row = api.Command{}
			err := h.Ask(s.ctx, &row, "command", "show", strconv.FormatInt(id, 10))
			if slices.ContainsFunc(history(row), func(state string) bool { return slices.Contains(states, state) }) {
				return nil
			}
			require.Zero(s, row.Finished, "%s on %s has ended without %v: %v %s", c.Kind, h.Name, states, history(row), row.Error)
			s.pause(5 * time.Second)
			return fmt.Errorf("%s on %s has not reached %v: %v %s, %w", c.Kind, h.Name, states, history(row), row.Why, err)
		}))
		s.Logf("%s on %s: %v: %s%s", c.Kind, h.Name, history(row), row.Outcome, row.Error)
		rows = append(rows, row)
	}
	return rows
}

func history(c api.Command) (states []string) {
	for _, t := range c.History {
		states = append(states, t.To)
	}
	return slices.Compact(append(states, c.State))
}

// arrived checks that all three transfers have taken effect, and that the origin says so.
func (s *transfers) arrived() {
	for _, c := range s.reach(s.origin, "COMPLETED", "RECONCILED") {
		assert.Empty(s, c.Error)
	}
	s.migrantArrived()
	require.Equal(s, []*cluster.Host{s.b}, s.runners("vm1"))
	s.over(s.b, "vm1", s.one)
	to := s.inSecond(s.two.Name)
	assert.Contains(s, s.tags(s.two), "virtlvm.superseded")
	assert.Contains(s, s.must(s.b, "virsh domblklist vm2"), to.Path())
	require.NoError(s, s.a.CheckDisk(s.ctx, to, "raw", 0x6d, 8<<20, 24<<20))
	s.over(s.a, "vm2", to)
}

// stayed checks that all three guests run on kvm-a with their original disks, and that no copy is left.
func (s *transfers) stayed() {
	s.until(s.b, "! lvs -o lv_full_name | grep -E '"+migrant+"|"+cluster.Second+"/'")
	for _, guest := range []string{"vm1", "vm2", migrant} {
		require.Equal(s, []*cluster.Host{s.a}, s.runners(guest), guest)
	}
	assert.Regexp(s, "(?s)running.*"+migrantFile, s.must(s.a, "virsh domstate "+migrant+"; virsh domblklist "+migrant))
	assert.NotContains(s, s.must(s.a, "virsh dumpxml vm2"), "<mirror")
	assert.Empty(s, s.tags(s.two))
	require.NoError(s, s.a.CheckDisk(s.ctx, s.two, "raw", 0x6d, 8<<20, 24<<20))
	s.over(s.a, "vm1", s.one)
	s.over(s.a, "vm2", s.two)
}

func originDisconnects(e *env) {
	s, cleanUp := e.startTransfers("--on-disconnect", "cancel")
	defer cleanUp()
	defer e.must(s.origin, "ip link set eth1 up")
	e.must(s.origin, "ip link set eth1 down")
	for _, c := range s.commands {
		e.until(e.a, fmt.Sprintf("virtlvm --json command show %d | grep -q 'origin kvm-c was lost'", c.PeerID))
	}
	s.release() // QEMU completes the writes that are in flight before it cancels a copy
	e.until(e.a, "! grep -E \"<mirror|async='migration\" /run/libvirt/qemu/*.xml")
	e.must(s.origin, "ip link set eth1 up") // the copies are removed only when all live hosts answer
	s.reach(e.a, "FAILED")
	for _, c := range s.reach(s.origin, "FAILED") {
		assert.Contains(e, c.Error, "cancelled")
	}
	s.stayed()
}

func afterDeadline(e *env) {
	s, cleanUp := e.startTransfers("--deadline", "20s")
	defer cleanUp()
	defer func() { assert.NoError(e, s.origin.Rejoin(e.ctx)) }()
	require.NoError(e, s.origin.Isolate(e.ctx))
	s.reach(e.a, "DANGLED_IN_BACKEND")
	s.release()
	s.reach(e.a, "COMPLETED")
	s.reach(s.origin, "TIMED_OUT")
	require.NoError(e, s.origin.Rejoin(e.ctx))
	s.arrived()
}

func originRestarts(e *env) {
	s, cleanUp := e.startTransfers()
	defer cleanUp()
	require.NoError(e, s.origin.Kill())
	s.release() // a throttled migration would time out during the boot
	s.rejoin(s.origin)
	s.reach(e.a, "COMPLETED")
	s.reach(s.origin, "COMPLETED")
	s.arrived()
}

func executorDies(e *env) {
	s, cleanUp := e.startTransfers()
	defer cleanUp()
	e.must(e.a, "sync")
	require.NoError(e, e.a.Kill())
	for _, c := range s.reach(s.origin, "RECONCILED") {
		assert.Contains(e, history(c), "INTERRUPTED")
		assert.NotEmpty(e, c.Error)
	}
	assert.Empty(e, e.must(e.b, "virsh list --name --state-running"))
	s.rejoin(e.a)
	for _, c := range s.reach(e.a, "RECONCILED", "FAILED") {
		assert.NotEmpty(e, c.Error)
	}
	for _, guest := range []string{"vm1", "vm2", migrant} {
		e.start(e.a, guest)
	}
	s.stayed()
}
