//go:build e2e

package scenario

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestLinuxOutages(t *testing.T) { run(t, scenario{"outages", linuxOutages, true}) }

const (
	// wireGuests makes the bridge "switch" with the cluster's network. The bridge "guests" is plugged into its port "port".
	wireGuests = `set -e; ! ip link show guests >/dev/null 2>&1 || exit 0
address=$(ip -o -4 address show eth1 | awk '{ print $4 }')
ip link add switch address "$(cat /sys/class/net/eth1/address)" up type bridge; ip link add guests up type bridge
ip link add uplink up master guests type veth peer name port; ip link set port master switch up
ip address flush eth1; ip link set eth1 master switch; ip address add "$address" dev switch`
	unwireGuests = `set -e; address=$(ip -o -4 address show switch | awk '{ print $4 }')
ip link del uplink; ip link del guests; ip link del switch; ip address add "$address" dev eth1; ip link set eth1 up`
	bridgedAddress = "10.77.0.50"
)

// linuxOutages puts a protected guest through the outages that leave its host alive. Each begins with the guest on kvm-a.
func linuxOutages(e *env) {
	const name = "db1"
	for _, h := range e.hosts {
		e.must(h, wireGuests)
		defer e.must(h, unwireGuests)
	}
	defer e.removeLinux(name)
	defer e.receive()()
	e.step(e.a, "virtlvm guest create "+name+" --image "+e.cloudFile(e.a, "debian.qcow2")+" --size 3G --memory 512M --cpus 1 --ssh-key "+
		linuxKey+" --network default --network guests --ha")
	e.step(e.b, "virtlvm ha set --network-failover on")
	e.step(e.a, "virtlvm guest start "+name+" --on kvm-a")
	g := e.linux(name).ready()
	g.must("ip link set eth1 up && ip address add " + bridgedAddress + "/24 dev eth1")
	for _, outage := range []func(*linuxGuest) *linuxGuest{hostReboots, uplinkFails, kernelPanics, hostIsCutOff, hostIsAsked} {
		if g.host != e.a {
			e.step(e.b, "virtlvm guest migrate "+name+" --to-host kvm-a")
			g = e.linux(name)
		}
		g = outage(g)
		e.step(e.b, "virtlvm ha status")
	}
	var texts []string
	for _, sent := range e.receivedEvents() {
		texts = append(texts, sent.Time.Format(time.TimeOnly)+" "+sent.Text)
	}
	e.Log(strings.Join(texts, "\n"))
	assert.Regexp(e, `(?s)migrated db1 to kvm-b.*restarted db1.*\(kernel panic\).*restarted db1.*\(evacuated\)`, strings.Join(texts, "\n"))
	e.step(e.b, "virtlvm ha set --network-failover off && virtlvm guest stop "+name+" --force && virtlvm guest delete "+name+" --yes")
}

func (g *linuxGuest) bootID() string { return g.must("cat /proc/sys/kernel/random/boot_id") }

// longestGap reads lines, and prints the longest pause between two.
const longestGap = `python3 -c 'import sys, time
gap, last = 0, None
for line in sys.stdin:
    now = time.monotonic(); gap, last = max(gap, now - (last or now)), now
print("%.1f" % gap)'`

// hostReboots keeps a TCP connection from kvm-b to the guest open.
func hostReboots(g *linuxGuest) *linuxGuest {
	e, boot, last := g.e, g.bootID(), g.committed()
	e.must(e.a, "systemctl enable --now virtlvm-shutdown")
	defer e.must(e.a, "systemctl disable --now virtlvm-shutdown")
	bridged := &linuxGuest{address: bridgedAddress}
	var gap string
	closed := make(chan error, 1)
	go func() { // it outlives a scenario that fails, so it must not assert
		ticks := "touch /run/connected; while [ ! -e /run/enough ]; do echo; sleep 0.1; done"
		out, err := e.b.Must(e.ctx, "set -o pipefail; "+bridged.ssh(ticks)+" | "+longestGap)
		gap = out
		closed <- err
	}()
	g.must("until [ -e /run/connected ]; do sleep 1; done")
	e.goesDown(e.a)
	require.Equal(e, e.b, e.linux(g.name).host)
	e.boot(e.a)
	e.must(e.a, wireGuests)
	g = g.awaitOn(e.a)
	g.must("touch /run/enough")
	require.NoError(e, <-closed, "the connection was lost")
	e.Logf("outage by a reboot of the host: %s s", strings.TrimSpace(gap))
	assert.Equal(e, boot, g.bootID())
	g.assertRows(last)
	return g
}

func uplinkFails(g *linuxGuest) *linuxGuest {
	e, boot, last := g.e, g.bootID(), g.committed()
	e.must(e.a, "ip link set port down")
	defer e.must(e.a, "ip link set port up")
	cut := time.Now()
	ctx, cancel := context.WithTimeout(e.ctx, linuxPatience)
	defer cancel()
	_, err := e.b.Must(ctx, "until timeout 1 bash -c '</dev/tcp/"+bridgedAddress+"/22'; do sleep 0.2; done 2>/dev/null")
	require.NoError(e, err)
	e.Logf("outage by a lost uplink: %.0f s", time.Since(cut).Seconds())
	g = g.awaitOn(e.b)
	assert.Equal(e, boot, g.bootID())
	g.assertRows(last)
	return g
}

func kernelPanics(g *linuxGuest) *linuxGuest {
	e, boot := g.e, g.bootID()
	last := g.lastRow(g.must("modprobe pvpanic-mmio && tail -n 2 /run/committed && ((sleep 0.5; echo c >/proc/sysrq-trigger) &>/dev/null &)"))
	g = g.awaitRestart("a kernel panic", boot, time.Now())
	g.assertRows(last)
	e.step(e.a, "ls -l /var/lib/virtlvm/screenshots/"+g.name+".p[np][gm]")
	return g
}

func hostIsCutOff(g *linuxGuest) *linuxGuest {
	e, boot, last := g.e, g.bootID(), g.committed()
	e.must(e.a, "ip link set port down && ip link set eth1 down")
	defer e.must(e.a, "ip link set port up && ip link set eth1 up")
	g = g.awaitRestart("the loss of all links", boot, time.Now())
	assert.Equal(e, e.b, g.host)
	g.assertRows(last)
	return g
}

func hostIsAsked(g *linuxGuest) *linuxGuest {
	e, boot, last := g.e, g.bootID(), g.committed()
	e.must(e.a, "ip link set eth1 down")
	e.step(e.b, "virtlvm ha status")
	began := time.Now()
	assert.Contains(e, e.step(e.b, "virtlvm host drain kvm-a --restart"), "restarted db1 to kvm-b")
	g = g.awaitRestart("host drain --restart", boot, began)
	g.assertRows(last)
	e.must(e.a, "ip link set eth1 up")
	e.slowly(func() error {
		_, err := e.b.Must(e.ctx, "virtlvm host restore kvm-a")
		return err
	})
	return g.awaitOn(e.a)
}
