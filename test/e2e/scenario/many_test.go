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
func TestMany(t *testing.T) { minutes.run(t, scenario{"many_guests", manyGuests, true}) }

// manyGuests starts guests with the defaults of 'guest create' on one host, lists them, and drains the host.
func manyGuests(e *env) {
	n, err := strconv.Atoi(cmp.Or(os.Getenv("GUESTS"), "200"))
	require.NoError(e, err)
	e.must(e.a, fmt.Sprintf("[ $(cat /proc/sys/fs/aio-max-nr) -gt %d ] || { echo 'raise fs.aio-max-nr on this machine'; exit 1; }", 2*2048*n))
	each := func(parallel int, command string) string {
		return fmt.Sprintf("seq %d | xargs -P %d -I N sh -c %s >/dev/null", n, parallel, cluster.Quote(command))
	}
	running := func(h *cluster.Host) string { return e.must(h, "virsh -q list --state-running | grep -c many || true") }
	require.NoError(e, e.a.WriteFile(e.ctx, "/root/idle.img", cluster.IdleBootSector()))
	defer e.must(e.a, "rm /root/idle.img; virtlvm host restore kvm-a; "+each(4, "virtlvm guest stop manyN --force; virtlvm guest delete manyN --yes"))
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
