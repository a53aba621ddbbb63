//go:build e2e

package scenario

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/e2e/cluster"
)

func TestThinLifecycle(t *testing.T) {
	run(t, scenario{"whole_life", thinLifecycle, true})
}

const lifeMiB = 96

// topLayer is a shell expression for the writable layer of a guest's only disk.
func topLayer(guest string) string {
	return "$(virsh -q domblklist " + guest + " | grep -o '/dev/.*')"
}

// thinLifecycle takes one guest that keeps writing through growth, snapshots, backups and a migration.
// The guest writes its first MiB itself. The test fills the disk from there on, so one offset describes a state.
func thinLifecycle(e *env) {
	dir := e.nfsShare(e.b, e.hosts...)
	defer e.dropSnapshots("grow")
	g := &growing{env: e, v: e.make(e.a, "grow", fmt.Sprintf("--thin --size %dM", lifeMiB)), written: 1}
	require.NoError(e, e.a.WriteFile(e.ctx, "/tmp/grow.boot", cluster.BootSector()))
	e.must(e.a, "qemu-io -f qcow2 -c 'write -s /tmp/grow.boot 0 512' "+g.v.Path())
	e.define(cluster.Guest{Name: "grow", Disks: []cluster.Disk{{Source: g.v.Path(), Format: "qcow2"}}}, e.a)
	e.start(e.a, "grow")
	g.outgrow(g.v.Path(), e.a)

	e.Log(e.must(e.a, "virtlvm snapshot create grow first"))
	atFirst := g.written
	g.writeTo(g.written + 1)
	e.Log(e.must(e.a, "virtlvm snapshot create grow second"))
	e.Log(e.must(e.a, "virtlvm backup create grow --to-dir "+dir))
	atFull := g.written

	top := e.must(e.a, "echo "+topLayer("grow"))
	g.duringMigration("--persistent", func() { g.outgrow(top, e.b) })

	e.Log(e.must(e.b, "virtlvm backup create grow --to-dir "+dir))
	e.Log(e.must(e.b, "virtlvm snapshot delete grow second"))
	e.destroy(e.b, "grow")
	g.contains(e.b, "grow", g.written)
	e.Log(e.must(e.b, "virtlvm snapshot revert grow first"))
	g.contains(e.b, "grow", atFirst)

	var list api.BackupList
	require.NoError(e, e.b.Ask(e.ctx, &list, "backup", "list", "grow", "--dir", dir))
	require.Len(e, list.Backups, 2)
	require.Equal(e, "incremental", list.Backups[1].Type)
	g.restores(e.b, dir, list.Backups[0], atFull)
	g.restores(e.a, dir, list.Backups[1], g.written)
}

// outgrow almost fills a nearly empty layer, and waits until its device has grown on a host.
func (g *growing) outgrow(layer string, on *cluster.Host) {
	size := "blockdev --getsize64 " + layer
	before := g.must(g.a, size)
	g.writeTo(g.written + int(g.number(before))>>20 - 3)
	g.Logf("%s has grown from %s to %s bytes on %s", layer, before, g.await(on, "sleep 2; "+size+" | grep -vx "+before), on.Name)
}

// contains checks the whole disk of a stopped guest: its counters, the pattern up to end MiB, and zeros after that.
func (g *growing) contains(h *cluster.Host, guest string, end int) {
	const flat = "/var/tmp/grow.raw"
	defer g.must(h, "rm -f "+flat)
	g.must(h, fmt.Sprintf("virtlvm run --guest %s -- qemu-img convert -f qcow2 %s %s", guest, topLayer(guest), flat))
	g.must(h, fmt.Sprintf("qemu-io -r -f raw -c 'read -P 7 1M %dM' -c 'read -P 0 %dM %dM' %s", end-1, end, lifeMiB-end, flat))
	require.Equal(g, "VIRTLVM1", g.must(h, "dd bs=8 skip=64 count=1 status=none if="+flat))
	require.NoError(g, h.AllWrittenTo(g.ctx, flat))
}

func (g *growing) restores(h *cluster.Host, dir string, b api.Backup, end int) {
	name := "grow-" + b.Type
	g.Log(g.must(h, fmt.Sprintf("virtlvm backup restore grow %s --dir %s --name %s", b.ID, dir, name)))
	defer g.must(h, "virtlvm guest unregister "+name+" && virsh undefine "+name)
	g.contains(h, name, end)
}
