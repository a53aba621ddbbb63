//go:build e2e

package scenario

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/e2e/cluster"
)

const (
	migrant     = "migrant"
	migrantFile = "/var/lib/libvirt/images/migrant.img"
)

// TestAdoptMigration moves a guest from a file that only kvm-a has to a volume on kvm-b.
func TestAdoptMigration(t *testing.T) {
	run(t,
		scenario{"live", func(e *env) { migrateWithVolumes(e, func(work func()) bool { work(); return false }) }, true},
		scenario{"connection_cut", func(e *env) { migrateWithVolumes(e, e.linkFlaps) }, true},
		scenario{"daemon_killed", func(e *env) { migrateWithVolumes(e, e.daemonDies) }, true},
		scenario{"destination_fails", migrationFails, true},
		scenario{"overlay", migrateOverlay, true},
		scenario{"cold", migrateColdWithVolumes, true},
	)
	kernel.run(t, scenario{"shared_file", planSharedFile, true}) // the plan depends on the type of the file system
}

// defineMigrant defines a guest that keeps writing to a local file, and has further disks on the SAN.
func (e *env) defineMigrant(shared ...cluster.Disk) (cleanUp func()) {
	image := bytes.Repeat([]byte{0x6d}, 16<<20)
	clear(image[:1<<20])
	copy(image, cluster.BootSector())
	require.NoError(e, e.a.WriteFile(e.ctx, migrantFile, image))
	e.define(cluster.Guest{Name: migrant, Disks: append([]cluster.Disk{{Type: "file", Source: migrantFile}}, shared...)}, e.a)
	return func() {
		for _, h := range e.hosts {
			require.NoError(e, h.RemoveGuest(e.ctx, migrant))
		}
		e.must(e.a, "rm -f "+migrantFile+"*")
		e.must(e.b, "! lvs vg_san/migrant || virtlvm volume delete --yes vg_san/migrant")
	}
}

func (e *env) startMigrant() api.Command {
	e.start(e.a, migrant)
	return e.ask("guest", "move", migrant, "--to-host", e.b.Name, "--to-vg", cluster.VG, "--bandwidth", "1")
}

// migrantArrived checks that the guest runs on kvm-b alone and has lost no write.
func (e *env) migrantArrived() {
	v, err := e.c.Volumes(e.ctx, migrant)
	require.NoError(e, err)
	e.alone(e.b, v[0])
	e.counts(e.b, v[0])
	require.NoError(e, e.b.CheckDisk(e.ctx, v[0], "raw", 0x6d, 1<<20, 15<<20))
	require.NotContains(e, e.tags(v[0]), "incomplete")
	require.Contains(e, e.must(e.b, "virsh dumpxml --inactive "+migrant), v[0].Path())
	require.NotContains(e, e.must(e.a, "virsh list --all"), migrant)
	require.Regexp(e, `^\S+superseded\S+\s*$`, e.must(e.a, "ls "+migrantFile+"*"))
}

func migrateWithVolumes(e *env, disturb disturbance) {
	defer e.defineMigrant(cluster.Disk{Source: e.one.Path()})()
	c := e.startMigrant()
	e.succeeded(c, disturb(func() { // the guest writes faster than the limit
		e.must(e.a, "virsh migrate-setspeed "+migrant+" 1000; virsh qemu-monitor-command --hmp "+migrant+" block_job_set_speed drive-virtio-disk0 0 || true")
	}))
	e.migrantArrived()
	e.alone(e.b, e.one)
}

// migrationFails ends the migration by killing the QEMU that receives it.
func migrationFails(e *env) {
	defer e.defineMigrant()()
	e.startMigrant()
	e.destroy(e.b, migrant)
	require.NoError(e, cluster.Eventually(e.ctx, 3*time.Minute, func() error {
		c, err := e.row(e.a, "executor")
		if err == nil && !strings.Contains(c.Error, "keeps its disks") {
			err = fmt.Errorf("the command is %s: %s", c.State, c.Error)
		}
		return err
	}))
	require.Contains(e, e.must(e.a, "virsh domstate "+migrant), "running")
	require.NotContains(e, e.must(e.b, "lvs; virsh list --all"), migrant)
	e.must(e.a, "virtlvm guest move "+migrant+" --to-host kvm-b --to-vg "+cluster.VG)
	e.migrantArrived()
}

func migrateColdWithVolumes(e *env) {
	defer e.defineMigrant()()
	e.succeeded(e.ask("guest", "move", migrant, "--to-host", e.b.Name, "--to-vg", cluster.VG, "--bandwidth", "1"), e.daemonDies(func() {}))
	e.start(e.b, migrant)
	e.migrantArrived()
}

// migrateOverlay moves a guest whose template only the header of its disk names.
func migrateOverlay(e *env) {
	defer e.must(e.b, "! lvs vg_san/migrant.img-base || lvremove -y vg_san/migrant.img-base")
	defer e.defineMigrant()()
	e.must(e.a, fmt.Sprintf("mv %[1]s %[1]s-base && qemu-img create -f qcow2 -F raw -b %[1]s-base %[1]s", migrantFile))
	e.define(cluster.Guest{Name: migrant, Disks: []cluster.Disk{{Type: "file", Source: migrantFile, Format: "qcow2"}, {Source: e.one.Path()}}}, e.a)
	e.start(e.a, migrant)
	e.must(e.a, "virtlvm guest move "+migrant+" --to-host kvm-b --to-vg "+cluster.VG)
	require.NoError(e, e.b.CheckDisk(e.ctx, cluster.Volume{Name: migrant}, "qcow2", 0x6d, 1<<20, 15<<20))
}

// planSharedFile checks that a file on NFS is not among the copies.
func planSharedFile(e *env) {
	shared := e.nfsShare(e.b, e.a, e.b) + "/both.img"
	e.must(e.a, "runuser -u libvirt-qemu -- truncate -s 4M "+shared)
	defer e.defineMigrant(cluster.Disk{Type: "file", Source: shared})()
	e.start(e.a, migrant)
	plan := e.must(e.a, "virtlvm guest move "+migrant+" --plan --to-host kvm-b --to-vg "+cluster.VG)
	require.Contains(e, plan, "vg_san/migrant")
	require.NotContains(e, plan, "vg_san/both")
}
