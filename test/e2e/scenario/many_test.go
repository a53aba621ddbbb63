//go:build e2e

package scenario

import (
	"cmp"
	"fmt"
	"os"
	"strconv"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
)

// TestMany needs container hosts, about 16 GiB of memory, and fs.aio-max-nr as the package sets it. GUESTS replaces their number.
func TestMany(t *testing.T) {
	minutes.run(t, scenario{"idle_cost", idleCost, true}, scenario{"many_guests", manyGuests, true}, scenario{"top", speedOfTop, true})
}

// guestCount returns GUESTS, if this machine can run that many.
func (e *env) guestCount() int {
	n, err := strconv.Atoi(cmp.Or(os.Getenv("GUESTS"), "200"))
	require.NoError(e, err)
	e.must(e.a, fmt.Sprintf("[ $(cat /proc/sys/fs/aio-max-nr) -gt %d ] || { echo 'raise fs.aio-max-nr on this machine'; exit 1; }", 2*2048*n))
	return n
}

// idleMinute prints the processor time in milliseconds that virtlvmd, its programs and libvirt need in a minute.
const idleMinute = `ticks() {
	for unit in virtlvmd %s; do cat /proc/$(systemctl show -P MainPID $unit)/stat; done |
		awk '{ n += $14 + $15 + $16 + $17 } END { print n }'
}
sleep 20; before=$(ticks); sleep 60; echo $((($(ticks) - before) * 10))`

// idleCost measures an idle host with 20, 30 and GUESTS guests that restart automatically.
func idleCost(e *env) {
	const create = "virtlvm guest create idleN --image /root/idle.img --size 8M --memory 32M --network none --ha && virsh -q start idleN"
	most := e.guestCount()
	require.NoError(e, e.a.WriteFile(e.ctx, "/root/idle.img", cluster.IdleBootSector()))
	defer e.removeGuests("idle")
	cost := map[int]float64{}
	running := 0
	for _, n := range []int{20, 30, most} {
		e.must(e.a, fmt.Sprintf("seq %d %d | xargs -P 3 -I N sh -c %s >/dev/null", running+1, n, cluster.Quote(create)))
		running = n
		require.Equal(e, strconv.Itoa(n), e.must(e.a, "virsh -q list --state-running | grep -c idle"))
		ms, err := strconv.ParseFloat(e.must(e.a, fmt.Sprintf(idleMinute, e.a.Libvirt())), 64)
		require.NoError(e, err)
		cost[n] = ms
		e.Logf("%d guests: %.0f ms in a minute", n, ms)
	}
	e.ratio("percent of a processor with 30 guests", cost[30]/600, 0.5)
	e.ratio(fmt.Sprintf("%d guests divided by 20", most), cost[most]/cost[20], float64(most)/20)
}

// manyGuests starts guests with the defaults of 'guest create' on one host, lists them, and drains the host.
func manyGuests(e *env) {
	n := e.guestCount()
	each := func(parallel int, command string) string {
		return fmt.Sprintf("seq %d | xargs -P %d -I N sh -c %s >/dev/null", n, parallel, cluster.Quote(command))
	}
	running := func(h *cluster.Host) string { return e.must(h, "virsh -q list --state-running | grep -c many || true") }
	require.NoError(e, e.a.WriteFile(e.ctx, "/root/idle.img", cluster.IdleBootSector()))
	defer e.must(e.a, "rm /root/idle.img; virtlvm host restore kvm-a") // after the deletion, so that no guest migrates back
	defer e.must(e.a, each(4, "virtlvm guest stop manyN --force; virtlvm guest delete manyN --yes"))
	e.value("create", e.took(e.a, each(2, "virtlvm guest create manyN --image /root/idle.img --size 8M --memory 32M")))
	e.value("start", e.took(e.a, each(40, "virtlvm guest start manyN --on kvm-a"))) // more than libvirt has workers
	require.Equal(e, strconv.Itoa(n), running(e.a))
	for _, command := range []string{"guest list --cluster", "volume list", "lock list", "status"} {
		e.value(command, e.took(e.b, "virtlvm "+command+" --host kvm-a >/dev/null"))
	}
	assert.Equal(e, strconv.Itoa(n), e.must(e.b, "virtlvm guest list --cluster | grep -c 'many.*running'"))
	e.step(e.a, `pid=$(systemctl show -P MainPID virtlvmd); ticks() { awk '{ print $14 + $15 + $16 + $17 }' /proc/$pid/stat; }
		sleep 30; before=$(ticks); sleep 60
		echo "processor time in an idle minute, with its programs: $((($(ticks) - before) * 10)) ms"
		grep -E 'VmRSS|VmHWM|Threads' /proc/$pid/status; echo "descriptors: $(ls /proc/$pid/fd | wc -l)"`)
	e.value("drain", e.took(e.a, "virtlvm host drain kvm-a --parallel 64 >&2")) // more than sshd accepts at once
	assert.Equal(e, "0", running(e.a))
	assert.Equal(e, strconv.Itoa(n), running(e.b))
}
