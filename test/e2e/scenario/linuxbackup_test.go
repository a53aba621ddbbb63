//go:build e2e

package scenario

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/test/e2e/cluster"
)

func TestLinuxBackup(t *testing.T) {
	kernel.run(t, scenario{"share_outage", shareOutage, true}, scenario{"start_from_backup", startFromBackup, true})
}

// shareOutage stops the NFS server for three minutes during a backup, and then tests a sound and an unbootable backup.
func shareOutage(e *env) {
	const name = "db3"
	share := e.nfsShare(e.b, e.a, e.b)
	defer e.removeLinux(name)
	e.step(e.a, "virtlvm guest create "+name+" --image "+e.cloudFile(e.a, "debian.qcow2")+" --vg "+cluster.VG+" --memory 512M --ssh-key "+linuxKey+" && virsh start "+name)
	g, backup := e.linux(name).ready(), "virtlvm backup create "+name+" --to-dir "+share
	e.must(e.a, "rm -f /tmp/outage.*; ("+backup+" --bandwidth 20 >/tmp/outage.log; echo $? >/tmp/outage.code) </dev/null >/dev/null 2>&1 &")
	e.until(e.b, "find "+nfsExport+" -name '*.qcow2' -size +40M | grep .")
	e.must(e.b, "systemctl stop nfs-server")
	first, began := g.committed(), time.Now()
	for time.Since(began) < 3*time.Minute {
		g.committed()
		time.Sleep(15 * time.Second)
	}
	atBackup := g.committed()
	e.Logf("the guest made %d commits during the outage", atBackup.id-first.id)
	assert.Contains(e, e.step(e.a, "virtlvm status || true"), "does not respond")
	e.must(e.b, "systemctl start nfs-server")
	e.slowly(func() error { _, err := e.a.Must(e.ctx, "test -s /tmp/outage.code"); return err })
	e.step(e.a, "cat /tmp/outage.log; exit $(cat /tmp/outage.code)")
	assert.Contains(e, e.step(e.a, backup), "created incremental")
	e.assertCleanDisk(e.b, "qemu-img convert -O raw $(ls "+nfsExport+"/"+name+"/*.vda.qcow2 | tail -n 1) $raw", atBackup)
	assert.Contains(e, e.step(e.b, "virtlvm backup test "+name+" --dir "+share), "has booted")

	require.NoError(e, e.a.WriteDisk(e.ctx, name, 0, 0, 0, 512))
	e.step(e.a, backup+" && virtlvm guest stop "+name+" --force")
	assert.Contains(e, e.step(e.a, "! virtlvm backup test "+name+" --boot-timeout 2m 2>&1"), "did not boot")
	e.step(e.b, "virtlvm backup status; ls -l "+nfsExport+"/"+name+"/*.screenshot.*")
	assert.NotRegexp(e, model.ScratchPrefix+"|"+api.TestGuestPrefix, fmt.Sprint(e.inventory()))
	e.step(e.a, "virtlvm guest delete "+name+" --yes")
}

// awaitBackup waits until a host reports a state for a guest's policy.
func (e *env) awaitBackup(h *cluster.Host, guest, state string) api.BackupStatus {
	e.Helper()
	var status []api.BackupStatus
	e.slowly(func() error {
		if err := h.Ask(e.ctx, &status, "backup", "status", guest); err != nil || status[0].State == state {
			return err
		}
		return fmt.Errorf("%+v", status)
	})
	return status[0]
}

// startFromBackup lets a policy back up a guest to NFS, deletes the guest, and boots it from there. The daemon is killed
// and the server stopped before the copy is complete.
func startFromBackup(e *env) {
	const name = "db2"
	share := e.nfsShare(e.b, e.a, e.b)
	defer e.removeLinux(name)
	e.step(e.a, "virtlvm guest create "+name+" --image "+e.cloudFile(e.a, "debian.qcow2")+" --vg "+cluster.VG+" --memory 512M --ssh-key "+linuxKey+" && virsh start "+name)
	g := e.linux(name).ready()
	e.step(e.b, "virtlvm backup create "+name+" --to-dir "+share)
	atBackup := g.committed()
	e.step(e.b, "virtlvm backup policy set once --dir "+share+` --keep-last 2 --schedule "$(date -d '20 seconds' '+%F %T')"`)
	e.awaitBackup(e.b, name, api.BackupOK)
	e.step(e.b, "virtlvm backup status && virtlvm backup policy delete once")
	e.step(e.a, "virtlvm guest stop "+name+" --force && virtlvm guest delete "+name+" --yes")

	e.step(e.a, "virtlvm backup restore "+name+" --dir "+share+" --start")
	e.must(e.b, "systemctl stop nfs-server")
	require.Contains(e, e.must(e.a, "lvs -o lv_tags "+cluster.VG), model.TagRestoring)
	e.must(e.a, "systemctl kill --kill-whom=main -s KILL virtlvmd; sleep 20")
	e.must(e.b, "systemctl start nfs-server")
	g = e.linux(name).ready()
	g.assertRows(atBackup)
	e.slowly(func() error {
		if tags := e.must(e.b, "lvs -o lv_tags "+cluster.VG); strings.Contains(tags, model.TagRestoring) {
			return fmt.Errorf("the copy is incomplete: %s", tags)
		}
		return nil
	})
	assert.Contains(e, e.step(e.a, "virtlvm backup prune "+name+" --keep 1 --dir "+share), "removed: 1")
	e.step(e.a, "virtlvm backup verify --dir "+share)
	e.must(e.b, "rm -r "+nfsExport+"/"+name)
	assert.NotContains(e, e.must(e.a, "virsh dumpxml "+name+" && virsh dumpxml --inactive "+name), share)
	final := g.committed()
	g.stop()
	e.assertCleanVolume(e.a, g.systemVolume(), final)
	e.step(e.a, "virtlvm guest delete "+name+" --yes")
}
