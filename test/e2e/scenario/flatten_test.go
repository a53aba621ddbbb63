//go:build e2e

package scenario

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
	"virtlvm/test/e2e/cluster"
)

func TestRegressionFlatten(t *testing.T) {
	run(t,
		scenario{"flatten_flushes", func(e *env) { pullFlushes(e, "virtlvm volume flatten vg_san/pulled-top", e.must) }, false},
		scenario{"blockpull_is_flushed", func(e *env) { pullFlushes(e, "virsh blockpull pulled vda --wait", e.await) }, false},
		scenario{"pulls_beside_statistics", pullsBesideStatistics, false},
		scenario{"thin_grows_during_pull", growsDuringPull, false},
	)
}

// pullsBesideStatistics ends many block pulls while the daemon is asked for the load without a pause.
func pullsBesideStatistics(e *env) {
	defer e.removeGuests("polled")
	defer e.must(e.a, "rm -rf /srv/polled")
	e.must(e.a, "mkdir -m 755 /srv/polled && head -c 64K /dev/urandom >/srv/polled/0")
	e.defineWith(e.a, "polled", "", "<disk type='file'><driver type='raw'/><source file='/srv/polled/0'/><target dev='vda'/></disk>")
	e.must(e.a, `set -e; virsh -q start polled
while curl -sS --unix-socket `+api.SocketPath+` $(yes http://localhost`+api.RouteLoad+` | head -20) >/dev/null; do :; done &
trap "kill $!" EXIT
for i in $(seq 20); do
	virsh -q snapshot-create-as polled --disk-only --no-metadata --diskspec vda,file=/srv/polled/$i
	virsh -q blockpull polled vda --bandwidth 655360 --bytes --wait
done
kill -0 $!`)
}

// growsDuringPull fills a thin volume whose allocation cannot be read from libvirt's statistics.
func growsDuringPull(e *env) {
	const top = "/dev/vg_san/pulling-top"
	defer e.removeGuests("pulling")
	defer e.must(e.a, "rm -f /srv/pulling.raw")
	e.must(e.a, `set -e
head -c 4M /dev/urandom >/srv/pulling.raw; truncate -s 1G /srv/pulling.raw
lvcreate -qq -y -aey -L 8M -n pulling-top --addtag virtlvm.thin --addtag virtlvm.format=qcow2 vg_san
qemu-img create -q -f qcow2 -F raw -b /srv/pulling.raw `+top+`; lvchange -an `+top)
	e.defineWith(e.a, "pulling", "", "<disk type='block'><driver type='qcow2' cache='none'/><source dev='"+top+"'/><target dev='vda'/></disk>")
	e.must(e.a, "virsh -q start pulling && virsh -q blockpull pulling vda --bandwidth 1 --bytes")
	g := filler{e, "pulling", e.a}
	for end := 40; end <= 320; end += 40 { // in MiB, beyond the first extension
		e.await(e.a, fmt.Sprintf("[ $(lvs --noheadings --nosuffix --units b -o lv_size %s) -gt %d ]", top, end<<20))
		e.must(e.a, g.io(fmt.Sprintf("write -q -P 7 %dM 39M", end)))
	}
	assert.NotRegexp(e, "cannot monitor.*guest=pulling", e.must(e.a, "journalctl -u virtlvmd -o cat -n 200"))
	e.must(e.a, "virsh blockjob pulling vda 2>&1 | grep -q Pull")
}

// pullFlushes reads a flattened volume as another host would after a power cut. The paused guest flushes nothing.
func pullFlushes(e *env, pull string, read func(*cluster.Host, string) string) {
	const base, top = "/dev/vg_san/pulled-base", "/dev/vg_san/pulled-top"
	defer e.removeGuests("pulled")
	e.must(e.a, `set -e
for lv in base top; do lvcreate -qq -y -aey -L 16M -n pulled-$lv vg_san; done
qemu-img create -q -f qcow2 `+base+` 8M
qemu-io -f qcow2 -c 'write -q -P 7 1M 1M' `+base+`
qemu-img create -q -f qcow2 -F qcow2 -b `+base+` `+top+`
lvchange -an `+base+` `+top)
	e.defineWith(e.a, "pulled", "", "<disk type='block'><driver type='qcow2' cache='none'/><source dev='"+top+"'/><target dev='vda'/></disk>")
	e.must(e.a, "virsh -q start --paused pulled && "+pull)
	read(e.a, "qemu-io -r -U -t none -f qcow2 -c 'read -q -P 7 1M 1M' "+top)
}
