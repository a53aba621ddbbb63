//go:build e2e

package scenario

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/test/e2e/cluster"
)

func TestLinuxBackup(t *testing.T) { run(t, scenario{"start_from_backup", startFromBackup, true}) }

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
	e.step(e.a, "virtlvm guest create "+name+" --image "+e.cloudFile(e.a, "debian.qcow2")+" --memory 512M --ssh-key "+linuxKey+" && virsh start "+name)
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
