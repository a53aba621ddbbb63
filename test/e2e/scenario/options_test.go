//go:build e2e

package scenario

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
)

// TestOptions runs the settings and moves that change how LVM is used, and that no other scenario has.
func TestOptions(t *testing.T) {
	realLVM.run(t,
		scenario{"retain", retainedLock, true},
		scenario{"zero_on_delete", zeroOnDelete, true},
		scenario{"move_to_pool", moveToPool, true})
}

// configure adds a table with one line to a host's configuration.
func (e *env) configure(h *cluster.Host, table, line string) (undo func()) {
	const file, reload = "/etc/virtlvm/virtlvm.toml", " && virtlvm config check && systemctl reload virtlvmd"
	e.must(h, fmt.Sprintf(`cp %[1]s %[1]s.original && printf '[%s]\n%s\n' >>%[1]s`, file, table, line)+reload)
	return func() { e.must(h, "mv "+file+".original "+file+reload) }
}

// retainedLock: a host keeps the lock of a stopped guest, starts it again, and gives the lock to a host that asks for it.
func retainedLock(e *env) {
	defer e.configure(e.a, "locks", `release = "retain"`)()
	guest, v := e.running()
	require.NoError(e, e.a.WriteDisk(e.ctx, guest, 0, 0x5a, 1<<20, 64<<10))
	e.destroy(e.a, guest)
	e.await(e.a, "virtlvm lock show "+v.Full()+" | grep retained")
	e.alone(e.a, v)

	e.start(e.a, guest)
	e.refused(e.b, guest, e.a.Name, v.Full())
	e.destroy(e.a, guest)
	e.await(e.a, "virtlvm lock show "+v.Full()+" | grep retained")

	e.start(e.b, guest)
	require.NoError(e, e.b.CheckDisk(e.ctx, v, "raw", 0x5a, 1<<20, 64<<10))
	e.over(e.b, guest, v)
}

// zeroOnDelete: the key of one host makes the other zero a volume that it deletes without --zero.
func zeroOnDelete(e *env) {
	defer e.unmake("zeroed")
	const isStored = "virtlvm cluster show | grep =vg_san"
	defer e.await(e.b, "! "+isStored)
	defer e.configure(e.a, "volumes", `zero_on_delete = ["vg_san"]`)()
	e.await(e.b, isStored)
	v := e.old("zeroed", "24M")
	pv, from, size := e.extents(v)
	require.Equal(e, fmt.Sprint(size), e.nonZeroBytes(pv, from, size))

	e.must(e.b, "virtlvm volume delete "+v.Full())
	require.NotContains(e, e.must(e.a, "lvs --noheadings -o lv_full_name"), v.Full())
	require.Equal(e, "0", e.nonZeroBytes(pv, from, size))
}

// moveToPool: only the definition changes, and the guest then starts through the pool with its data.
func moveToPool(e *env) {
	defer e.definePool()()
	guest, v := e.running()
	require.NoError(e, e.a.WriteDisk(e.ctx, guest, 0, 0x3c, 1<<20, 64<<10))
	e.destroy(e.a, guest)
	e.released(v)
	e.must(e.a, "virsh pool-start san")
	e.released(v)
	identity := "lvs --noheadings -o lv_uuid " + v.Full()
	before := e.must(e.b, identity)

	e.must(e.a, "virtlvm volume move "+v.Full()+" --to-pool san")
	require.Contains(e, e.must(e.a, "virsh dumpxml "+guest), "<source pool='san' volume='"+v.Name+"'/>")
	require.Equal(e, before, e.must(e.b, identity))

	e.start(e.a, guest)
	require.NoError(e, e.a.CheckDisk(e.ctx, v, "raw", 0x3c, 1<<20, 64<<10))
	e.refused(e.b, guest, e.a.Name, v.Full())
	e.over(e.a, guest, v)
}
