//go:build e2e

package scenario

import (
	"encoding/json"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/rates"
	"virtlvm/test/e2e/cluster"
)

func TestRegressionTop(t *testing.T) {
	run(t, scenario{"ranking_and_gaps", topRanksAndNamesGaps, true}, scenario{"beside_hung_guests", topBesideHungGuests, false})
}

// topGuest is a guest in the JSON of `virtlvm top`.
type topGuest struct {
	Name, Host, Problem string
	rates.Guest
}

type topOutput struct {
	Guests []topGuest
	Hosts  []struct{ Name, State string }
	Gaps   []struct{ Host, Problem string }
}

// awaitTop repeats `virtlvm top` until check accepts its output. A busy machine can leave a gap in any one of them.
func (e *env) awaitTop(h *cluster.Host, options string, check func(assert.TestingT, topOutput)) {
	e.Helper()
	require.EventuallyWithT(e, func(t *assert.CollectT) {
		text, err := h.Must(e.ctx, "virtlvm top --once --json "+options)
		require.NoError(t, err)
		var out topOutput
		require.NoError(t, json.Unmarshal([]byte(text), &out))
		require.NotEmpty(t, out.Guests, text)
		check(t, out)
	}, 3*time.Minute, time.Second)
}

// createIdleGuests starts the guests PREFIX1 to PREFIXn on the first host.
func (e *env) createIdleGuests(prefix string, n int, options string) {
	create := "virtlvm guest create " + prefix + "N --image /root/idle.img --vg vg_san --size 8M --memory 32M " + options +
		" && virsh -q start " + prefix + "N"
	require.NoError(e, e.a.WriteFile(e.ctx, "/root/idle.img", cluster.IdleBootSector()))
	e.must(e.a, fmt.Sprintf("seq %d | xargs -P 3 -I N sh -c %s >/dev/null", n, cluster.Quote(create)))
}

// topRanksAndNamesGaps watches a limited writer from the other host, beside a stopped QEMU and a stopped daemon, and migrates it.
func topRanksAndNamesGaps(e *env) {
	const (
		metrics = "curl -s --unix-socket /run/virtlvm/virtlvm-ro.sock http://virtlvm/metrics"
		// Only asynchronous requests count in the statistics of a disk.
		write = `virsh qemu-monitor-command top2 --hmp 'qemu-io -d /machine/peripheral/virtio-disk0/virtio-backend "aio_write -q 1M 4k"'`
		qemu  = "$(cat /run/libvirt/qemu/top1.pid)"
	)
	defer e.removeGuests("top")
	e.createIdleGuests("top", 2, "")
	e.must(e.a, "virtlvm guest set top2 --tag writer && virsh -q blkdeviotune top2 vda --total-iops-sec 2 --live")
	require.NoError(e, e.a.WriteFile(e.ctx, "/run/top-writer.sh", []byte("while "+write+"; do :; done\n")))
	e.must(e.a, "systemd-run -q --collect --unit top-writer sh /run/top-writer.sh")
	defer e.must(e.a, "systemctl stop top-writer || true")

	writerIsFirst := func(t assert.TestingT, out topOutput) {
		g := out.Guests[0]
		assert.Equal(t, "top2", g.Name)
		assert.Equal(t, []string{"disk"}, g.Limited)
		assert.NotContains(t, []*float64{g.CPU, g.CPUWait, g.Memory, g.IOPS, g.Written, g.Latency, g.Sent}, (*float64)(nil))
	}
	e.awaitTop(e.b, "top --sort iops --interval 3s", func(t assert.TestingT, out topOutput) {
		writerIsFirst(t, out)
		assert.Len(t, out.Guests, 2)
		assert.Empty(t, out.Gaps)
	})
	e.await(e.a, metrics+` | grep -x 'virtlvm_guest_limited{guest="top2",resource="disk"} 1'`)
	assert.NotContains(e, e.step(e.b, "virtlvm top --tag writer"), "top1")

	e.must(e.a, "kill -STOP "+qemu)
	defer e.must(e.a, "kill -CONT "+qemu)
	e.awaitTop(e.b, "top --interval 3s", func(t assert.TestingT, out topOutput) {
		writerIsFirst(t, out)
		assert.NotEmpty(t, out.Guests[len(out.Guests)-1].Problem)
	})
	assert.Contains(e, e.step(e.b, "virtlvm top 2>&1"), "top1")
	e.await(e.a, metrics+` | grep -x 'virtlvm_guest_load_complete{guest="top1"} 0'`)
	e.must(e.a, "kill -CONT "+qemu)

	e.must(e.b, "systemctl kill --kill-whom=main -s STOP virtlvmd")
	defer e.must(e.b, "systemctl kill --kill-whom=main -s CONT virtlvmd")
	e.awaitTop(e.a, "top", func(t assert.TestingT, out topOutput) {
		if assert.Len(t, out.Gaps, 1) {
			assert.Equal(t, e.b.Name, out.Gaps[0].Host)
		}
		assert.Contains(t, out.Hosts, struct{ Name, State string }{e.b.Name, "silent"})
	})
	e.value("top beside a silent host", e.took(e.a, "virtlvm top 2>&1"))
	e.must(e.b, "systemctl kill --kill-whom=main -s CONT virtlvmd")

	e.must(e.a, "systemctl stop top-writer; virsh -q blkdeviotune top2 vda --total-iops-sec 0 --live")
	e.await(e.a, "virtlvm guest migrate top2 --to-host "+e.b.Name)
	e.await(e.b, metrics+` | grep 'virtlvm_guest_cpu_seconds_total{guest="top2"}'`)
	assert.NotContains(e, e.must(e.a, metrics), `virtlvm_guest_cpu_seconds_total{guest="top2"}`)
	e.awaitTop(e.a, "--tag writer", func(t assert.TestingT, out topOutput) {
		assert.Equal(t, e.b.Name, out.Guests[0].Host)
		assert.Empty(t, out.Gaps)
	})
}

// topBesideHungGuests stops more QEMU processes than the daemon has readers.
func topBesideHungGuests(e *env) {
	const hung = "$(for n in $(seq 7); do cat /run/libvirt/qemu/stuck$n.pid; echo; done)"
	defer e.removeGuests("stuck")
	e.createIdleGuests("stuck", 8, "--network none")
	e.must(e.a, "kill -STOP "+hung)
	defer e.must(e.a, "kill -CONT "+hung)
	e.awaitTop(e.b, "stuck --sort name", func(t assert.TestingT, out topOutput) {
		assert.Len(t, out.Guests, 8)
		for _, g := range out.Guests {
			assert.NotContains(t, []*float64{g.CPU, g.CPUWait, g.Memory}, (*float64)(nil), g.Name)
			assert.Equal(t, g.Name == "stuck8", g.IOPS != nil, g.Name)
		}
		assert.Contains(t, out.Hosts, struct{ Name, State string }{e.b.Name, "up"})
	})
}

// speedOfTop compares `top --once` on the other host, apart from its interval, with `virsh domstats` on that of the guests.
func speedOfTop(e *env) {
	const interval = 3 * time.Second // the first sample must end within it
	n := e.guestCount()
	defer e.removeGuests("ranked")
	e.createIdleGuests("ranked", n, "--network none")
	e.awaitTop(e.b, "ranked", func(t assert.TestingT, out topOutput) {
		assert.Len(t, out.Guests, n)
		assert.Empty(t, out.Gaps)
	})

	taken := samples{}
	for range speedRounds {
		e.sample(taken, "top", e.b, fmt.Sprintf("virtlvm top --once --interval %s >/run/top.out", interval))
		complete := e.must(e.b, "grep '^ranked' /run/top.out | grep -cvF '?' || true")
		if complete != strconv.Itoa(n) {
			e.Logf("only %s of %d guests were measured: MISSED", complete, n)
		}
		e.sample(taken, "domstats", e.a, "virsh domstats")
	}
	ours := median(taken["top"]) - interval
	bare := median(taken["domstats"])
	e.value("top", ours)
	e.value("domstats", bare)
	e.ratio("top_ratio", ours.Seconds()/bare.Seconds(), 1.5)
}
