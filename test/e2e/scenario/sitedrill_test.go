//go:build e2e

package scenario

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/e2e/cluster"
)

// TestOutagesOfASite needs no operating system in its guests; see also TestLinuxSite.
func TestOutagesOfASite(t *testing.T) {
	if suite.cluster.Profile.Container {
		minutes.run(t, scenario{"site_drill", siteDrill, true})
	}
}

const (
	drillShare  = cluster.SharedDir + "/backup"
	drillRemote = cluster.SharedDir + "/remote"
	drillConfig = `printf '%s\n' '[offsite]' 'type = crypt' 'remote = ` + drillRemote + `' "password = $(rclone obscure paper)" \
>/root/rclone.conf && virtlvm backup remote set --config /root/rclone.conf`
	// The guests write these bytes before and after the attack.
	goodData, badData = 0x11, 0x66
)

// siteDrill restores the state before an attack on other networks and VGs. A host loses power during an upload, and another
// during the restore.
func siteDrill(first *env) {
	old := first.otherSite("old")
	old.drillGuests()
	old.interruptUpload()

	old.writeAll(goodData, "db", "web")
	old.night()
	before := old.must(old.a, "sleep 1; date '+%F %T'; sleep 1")
	old.step(old.b, "virtlvm guest delete spare --yes")
	old.writeAll(badData, "db", "web")
	old.night()
	old.awaitAll(func(s api.BackupStatus) bool { return s.Copy.State == api.CopyOK })
	old.restoreWithoutVirtlvm()
	require.NoError(old, old.c.Close())

	e := first.otherSite("new")
	require.NoError(e, os.Rename(old.c.SharedPath(drillRemote), e.c.SharedPath(drillRemote)))
	e.defineNetworks("office2", "br2")
	e.must(e.a, "sanfake vg vg_new && sanfake vg vg_fast")
	e.awaitPeers()
	e.step(e.a, drillConfig)
	restore := "virtlvm cluster restore --from offsite: --start --map-vg vg_san=vg_new --map-vg vg_two=vg_fast"
	assert.Regexp(e, `(?s)had been deleted.*: spare.*db comes without network br1.*web comes without network office1`,
		e.step(e.a, restore+" --plan 2>&1"))
	restore += " --map-network office1=office2 --map-network br1=br2 --as-of '" + before + "'"
	e.interruptRestore(restore)

	assert.Regexp(e, `(?s)<source dev='/dev/vg_new/db-vda.*<source dev='/dev/vg_fast/db-vdb.*<source bridge='br2'`,
		e.must(e.runner("db"), "virsh dumpxml db"))
	assert.Contains(e, e.must(e.runner("web"), "virsh dumpxml web"), "<source network='office2'")
	for _, guest := range []string{"db", "web"} {
		e.must(e.runner(guest), fmt.Sprintf("qemu-io -r -U -t none -f qcow2 -c 'read -P %d 0 1M' /dev/vg_new/%s-vda*", goodData, guest))
	}
	assert.Empty(e, e.runners("spare"))
	assert.Regexp(e, `db .* 10 `, e.step(e.b, "virtlvm ha status"))
	e.until(e.b, "test $(lvs --noheadings vg_new vg_fast | grep -vc virtlvm-record) = 4") // none of the interrupted restores
	assert.Contains(e, e.step(e.a, restore), "guests restored: 0, started: 0, already present: 3")
}

func (e *env) runner(guest string) *cluster.Host {
	e.Helper()
	hosts := e.runners(guest)
	require.Len(e, hosts, 1, "hosts that run %s", guest)
	return hosts[0]
}

func (e *env) writeAll(pattern byte, guests ...string) {
	for _, guest := range guests {
		require.NoError(e, e.runner(guest).WriteDisk(e.ctx, guest, 0, pattern, 0, 1<<20))
	}
}

// defineNetworks gives each host a libvirt network and a plain bridge, also after a reboot.
func (e *env) defineNetworks(network, bridge string) {
	for _, h := range e.hosts {
		for name, device := range map[string]string{network: "br-" + network, "keep-" + bridge: bridge} {
			e.must(h, fmt.Sprintf(`echo '<network><name>%s</name><bridge name="%s"/></network>' | virsh -q net-define /dev/stdin &&
				virsh -q 'net-autostart %[1]s; net-start %[1]s' && sync`, name, device))
		}
	}
}

// drillGuests creates a protected guest with disks in two VGs, a second running guest, and one that is shut off.
func (e *env) drillGuests() {
	require.NoError(e, e.c.MakeVG(e.ctx))
	require.NoError(e, e.c.MakeSecond(e.ctx))
	e.defineNetworks("office1", "br1")
	e.awaitPeers()
	e.step(e.a, `set -e; head -c 48M /dev/urandom >/srv/disk.raw
for g in db:br1 web:office1 spare:none; do
	virtlvm guest create ${g%:*} --image /srv/disk.raw --vg vg_san --memory 64M --network ${g#*:}
done
virtlvm volume create vg_two/data --size 8M --zero; virtlvm guest attach db vg_two/data --target vdb
virtlvm ha enable db --priority 10
virtlvm guest start db --on old-a; virtlvm guest start web --on old-b
install -d -m 755 `+drillShare+" "+drillRemote+"; "+drillConfig+`
virtlvm backup policy set nightly --dir `+drillShare+" --schedule never --copy-to offsite: --copy-bandwidth 2")
}

// interruptUpload cuts the power of a host that uploads. The other host completes the copy by itself.
func (e *env) interruptUpload() {
	e.night()
	e.until(e.a, "virtlvm command list | grep 'backup.copy  *db .*uploading.*vda.qcow2'")
	require.NoError(e, e.a.Kill())
	e.awaitAll(func(s api.BackupStatus) bool { return s.Copy.State == api.CopyOK })
	assert.Regexp(e, `COMPLETED +backup.copy +db `, e.step(e.b, "virtlvm command list --all | grep backup.copy"))
	e.step(e.b, "virtlvm backup verify --remote offsite:")
	const list = "rclone --config /var/lib/virtlvm/rclone.conf lsf -R --files-only offsite:"
	assert.Equal(e, "1", e.step(e.b, list+" | grep -c '/db\\..*vda.qcow2$'"))
	e.rejoin(e.a)
	e.until(e.b, "virtlvm peer test && virsh -q domstate db | grep -x running")
}

// restoreWithoutVirtlvm runs the commands of the manual.
func (e *env) restoreWithoutVirtlvm() {
	e.step(e.a, fmt.Sprintf(`set -e; export RCLONE_CONFIG=/var/lib/virtlvm/rclone.conf
rclone copy "offsite:virtlvm-1/$(rclone lsf --dirs-only --max-depth 2 offsite:virtlvm-1 | grep '^web\..*/.' | tail -1)" /srv/restore/web
cd /srv/restore/web
for first in $(ls | grep '\.part000000$'); do cat "${first%%000000}"* >"${first%%.part000000}"; done
qemu-img convert -f qcow2 -O raw "$(ls *.vda.qcow2 | tail -1)" /srv/web.raw
qemu-io -f raw -c 'read -P %d 0 1M' /srv/web.raw; cmp -i 1M /srv/web.raw /srv/disk.raw`, badData))
}

// interruptRestore cuts the power of the host that runs a restore, and repeats the command on the other.
func (e *env) interruptRestore(restore string) {
	e.step(e.a, restore+" --bandwidth 2 --detach")
	e.until(e.a, "virtlvm command list | grep 'backup.restore.* [1-9][0-9]% .*copying vda'")
	require.NoError(e, e.a.Kill())
	e.slowly(func() error {
		r, err := e.b.Run(e.ctx, restore)
		if e.Logf("%s# %s\n%s", e.b.Name, restore, r.Output()); err == nil && r.Exit != 0 {
			err = fmt.Errorf("exit status %d: %s", r.Exit, strings.TrimSpace(r.Stderr))
		}
		return err
	})
	e.boot(e.a)
}
