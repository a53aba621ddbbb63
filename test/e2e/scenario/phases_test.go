//go:build e2e

package scenario

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
)

// heldMigration is a migration of the protected guest vm1 from A to B, which a test holds in one phase.
type heldMigration struct {
	*env
	command string
	// source and destination are the PIDs of its two QEMU processes.
	source, destination string
	destinationRan      bool
}

// A phase holds a migration, and returns the function that lets it continue. A fault returns its repair.
type migrationStep struct {
	name  string
	begin func(*heldMigration) (end func())
}

// TestPhases injects each fault in each phase of a migration. The source must never run after the destination has, and
// the guest must run in the end, with no help but the destruction of a stale source that virtlvm reports.
func TestPhases(t *testing.T) {
	clients := [][2]string{
		{"virsh", "virsh migrate --live vm1 qemu+ssh://kvm-b/system"},
		{"virtlvm", "virtlvm guest migrate vm1 --to-host kvm-b"},
	}
	phases := []migrationStep{
		{"prepare", func(m *heldMigration) func() { return m.holdInHook(m.b, "started") }},
		{"transfer", (*heldMigration).holdTransfer},
		{"finish", (*heldMigration).holdFinish},
		{"reply", (*heldMigration).holdReply},
		{"confirm", func(m *heldMigration) func() { return m.holdInHook(m.a, "stopped") }},
	}
	faults := []migrationStep{
		{"link", (*heldMigration).cutLink},
		{"virtlvm_a", func(m *heldMigration) func() { return m.killVirtlvm(m.a) }},
		{"virtlvm_b", func(m *heldMigration) func() { return m.killVirtlvm(m.b) }},
		{"libvirt_a", func(m *heldMigration) func() { return m.killLibvirt(m.a) }},
		{"libvirt_b", func(m *heldMigration) func() { return m.killLibvirt(m.b) }},
		{"power_a", func(m *heldMigration) func() { return m.cutPower(m.a) }},
		{"power_b", func(m *heldMigration) func() { return m.cutPower(m.b) }},
	}
	for _, client := range clients {
		for _, phase := range phases {
			for _, fault := range faults {
				minutes.run(t, scenario{client[0] + "," + phase.name + "," + fault.name, func(e *env) {
					m := &heldMigration{env: e, command: client[1]}
					m.survives(phase, fault)
				}, true})
			}
		}
	}
}

func (m *heldMigration) survives(phase, fault migrationStep) {
	m.define(disk("vm1", m.one), m.a)
	m.start(m.a, "vm1")
	m.must(m.a, "virtlvm guest register vm1 && virtlvm ha enable vm1")
	defer m.tidy()
	m.source = m.must(m.a, "cat /run/libvirt/qemu/vm1.pid")

	release := phase.begin(m)
	m.destination = m.must(m.b, "cat /run/libvirt/qemu/vm1.pid")
	m.observe()
	repair := fault.begin(m)
	release()
	// libvirt gives up after 35 seconds, except in a transfer that only TCP can end.
	for deadline := time.Now().Add(50 * time.Second); time.Now().Before(deadline); time.Sleep(time.Second) {
		if !strings.Contains(m.observe(), "async='migration") {
			break
		}
	}
	m.Logf("before the repair: %s", m.observe())
	repair()

	var runner *cluster.Host
	require.NoError(m, cluster.Eventually(m.ctx, 4*time.Minute, func() (err error) {
		time.Sleep(time.Second)
		runner, err = m.soleRunner()
		return err
	}))
	m.Logf("in the end: %s", m.observe())
	m.alone(runner, m.one)
	m.counts(runner, m.one)
	m.succeeds(m.a, "virtlvm command list >/tmp/commands && ! grep guest.migrate /tmp/commands | grep -vE ' (COMPLETED|FAILED) '")
	if strings.HasPrefix(fault.name, "virtlvm") || fault.name == "link" {
		assert.Contains(m, []string{m.source, m.destination}, m.must(runner, "cat /run/libvirt/qemu/vm1.pid"), "the guest was restarted")
	}
}

// status returns the state and job of vm1 on a host, without asking libvirt.
func (m *heldMigration) status(h *cluster.Host) string {
	if !h.Running() {
		return ""
	}
	return m.must(h, `grep -sE '^<domstatus|^  <job ' /run/libvirt/qemu/vm1.xml | tr -d '\n'`)
}

// observe fails if the source's QEMU runs after the destination's has, and returns the status of both hosts.
func (m *heldMigration) observe() string {
	runs := func(status, pid string) bool {
		return strings.Contains(status, "state='running'") && strings.Contains(status, "pid='"+pid+"'")
	}
	there := m.status(m.b)
	m.destinationRan = m.destinationRan || runs(there, m.destination)
	here := m.status(m.a)
	require.False(m, m.destinationRan && runs(here, m.source), "two writers: %s and %s", here, there)
	return fmt.Sprintf("A %q, B %q", here, there)
}

func (m *heldMigration) soleRunner() (*cluster.Host, error) {
	seen := m.observe()
	hosts := m.runners("vm1")
	if len(hosts) == 2 {
		m.try(m.a, "virtlvm status | grep 'stale source domain on kvm-a: the guest is running' && virsh destroy vm1")
	}
	if len(hosts) != 1 || !strings.Contains(seen, "state='running'") || strings.Contains(seen, "<job") {
		return nil, errors.New(seen)
	}
	return hosts[0], nil
}

// try runs a command that may fail, if the host is up.
func (m *heldMigration) try(h *cluster.Host, command string) {
	if h.Running() {
		_, err := h.Run(context.WithoutCancel(m.ctx), command)
		assert.NoError(m, err)
	}
}

func (m *heldMigration) launch() {
	m.must(m.a, "systemd-run -q --collect -E HOME=/root "+m.command)
}

const (
	holdFlag     = "/run/hold-migration"
	holdHook     = "/etc/libvirt/hooks/qemu.d/90-neighbour"
	libvirtsSSH  = ` -f '^ssh .*[v]irt-ssh-helper'`
	removeLimits = "tc qdisc del dev eth1 root"
)

func (m *heldMigration) holdInHook(h *cluster.Host, operation string) (release func()) {
	m.must(h, "touch "+holdFlag)
	m.neighbour(h, `while [ "$2" = `+operation+` ] && [ -e `+holdFlag+` ]; do sleep 0.3; done`)
	m.launch()
	m.succeeds(h, "pgrep -f '[9]0-neighbour vm1 "+operation+"'")
	return func() { m.try(h, "rm "+holdFlag) }
}

func (m *heldMigration) holdTransfer() (release func()) {
	release = m.throttle(m.a)
	m.launch()
	m.succeeds(m.a, "virsh -q domjobinfo vm1 | grep 'Memory processed'")
	return release
}

func (m *heldMigration) signalLibvirt(h *cluster.Host, signal string) {
	m.try(h, "systemctl kill --kill-who=main -s "+signal+" "+h.Libvirt())
}

// holdFinish completes the transfer, and leaves the Finish call in the socket of the destination's libvirt.
func (m *heldMigration) holdFinish() (release func()) {
	transfer := m.holdTransfer()
	m.signalLibvirt(m.b, "STOP")
	transfer()
	m.succeeds(m.a, "grep -q perform3_done /run/libvirt/qemu/vm1.xml")
	m.pause(10 * time.Second)
	return func() { m.signalLibvirt(m.b, "CONT") }
}

// holdReply lets the destination run, and withholds the reply to Finish.
func (m *heldMigration) holdReply() (release func()) {
	finish := m.holdFinish()
	m.must(m.a, "pkill -STOP"+libvirtsSSH)
	finish()
	m.succeeds(m.b, "virsh -q domstate vm1 | grep running")
	return func() { m.try(m.a, "pkill -KILL"+libvirtsSSH) }
}

func (m *heldMigration) cutLink() (repair func()) {
	require.NoError(m, m.b.Isolate(m.ctx))
	return func() { require.NoError(m, m.b.Rejoin(m.ctx)) }
}

// killVirtlvm kills the gate, which systemd restarts, and virtlvmd, which stays down.
func (m *heldMigration) killVirtlvm(h *cluster.Host) (repair func()) {
	m.must(h, "systemctl kill --kill-who=main -s KILL virtlockd virtlvmd; systemctl stop "+units)
	return func() { m.must(h, "systemctl reset-failed; systemctl start "+units) }
}

func (m *heldMigration) killLibvirt(h *cluster.Host) (repair func()) {
	m.signalLibvirt(h, "KILL")
	return func() { m.must(h, "systemctl start "+h.Libvirt()) }
}

func (m *heldMigration) cutPower(h *cluster.Host) (repair func()) {
	require.NoError(m, h.Kill())
	return func() {
		m.boot(h)
		require.NoError(m, h.StartLockspace(m.ctx))
		if h == m.a {
			m.source = "" // PIDs begin again
			return
		}
		m.destination = ""
	}
}

func (m *heldMigration) tidy() {
	for _, h := range m.hosts {
		m.signalLibvirt(h, "CONT")
		m.try(h, "rm -f "+holdFlag+" "+holdHook+"; "+removeLimits+"; nft delete table inet e2e; systemctl start "+units)
		if m.Failed() {
			m.try(h, "virtlvm status 2>&1 | logger; virsh destroy vm1")
		}
	}
	m.succeeds(m.b, "virtlvm ha disable vm1 && virtlvm guest unregister vm1")
}
