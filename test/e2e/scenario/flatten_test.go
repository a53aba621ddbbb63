//go:build e2e

package scenario

import (
	"testing"

	"virtlvm/test/e2e/cluster"
)

func TestRegressionFlatten(t *testing.T) {
	run(t,
		scenario{"flatten_flushes", func(e *env) { pullFlushes(e, "virtlvm volume flatten vg_san/pulled-top", e.must) }, false},
		scenario{"blockpull_is_flushed", func(e *env) { pullFlushes(e, "virsh blockpull pulled vda --wait", e.await) }, false},
	)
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
