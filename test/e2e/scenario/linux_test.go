//go:build e2e

package scenario

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/e2e/cluster"
)

func TestLinux(t *testing.T) {
	run(t, scenario{"life_cycle", linuxLifeCycle, true}, scenario{"import_ova", importOVA, true}, scenario{"convert_ova", convertOVA, true},
		scenario{"static_addresses", staticAddresses, true}, scenario{"clock_after_pause", clockAfterPause, true})
}

// inventoryScript lists what a guest can leave in the VG and on a host. libvirt keeps its DHCP leases and the
// runtime directory of a guest that lost power, and virtlvmd removes finished jobs later. Backups outlive the guest.
const inventoryScript = `set -e
vgs --noheadings --units b -o vg_free,vg_tags ` + cluster.VG + `
lvs --noheadings --units b -o lv_name,lv_size,lv_tags ` + cluster.VG + `
virsh -q list --all --name
virtlvm guest list --cluster
find /etc/libvirt /var/lib/libvirt /var/lib/virtlvm -type f -not -path '*/dnsmasq/*' -not -path '*/domain-*' -not -path '*/jobs/*' -not -name backup-dirs.json | sort`

func (e *env) inventory() map[string][]string {
	e.Helper()
	all := map[string][]string{}
	for _, h := range e.hosts {
		all[h.Name] = strings.Split(e.must(h, inventoryScript), "\n")
	}
	return all
}

// linuxLifeCycle follows a guest that commits to SQLite from its creation to its deletion.
func linuxLifeCycle(e *env) {
	const name, backups = "db1", "/srv/backup"
	before := e.inventory()
	defer e.removeLinux(name)
	e.step(e.a, "virtlvm guest create "+name+" --image "+e.cloudFile(e.a, "debian.qcow2")+" --size 3G --memory 512M --cpus 1 --ssh-key "+linuxKey+" --ha --start")
	g := e.linux(name).ready()
	first, second := e.a, e.b
	if g.host != first { // placement has chosen
		first, second = second, first
	}
	assert.Equal(e, name, g.must("uname -n"))
	size, err := strconv.Atoi(g.must("findmnt -bno SIZE /"))
	require.NoError(e, err)
	assert.Greater(e, size, 2800<<20, "the file system has not grown")
	assert.Contains(e, e.step(second, "virtlvm guest show "+name), g.address)

	boot, last := g.must("cat /proc/sys/kernel/random/boot_id"), g.committed()
	e.step(first, "virtlvm guest migrate "+name+" --to-host "+second.Name)
	g = e.linux(name).ready()
	require.Equal(e, second.Name, g.host.Name)
	assert.Equal(e, boot, g.must("cat /proc/sys/kernel/random/boot_id"))
	g.assertRows(last)

	atSnapshot := g.committed()
	e.step(first, "virtlvm snapshot create "+name+" first")
	var snapshots []api.GuestSnapshot
	require.NoError(e, first.Ask(e.ctx, &snapshots, "snapshot", "list", name))
	require.Len(e, snapshots, 1)
	assert.True(e, snapshots[0].Quiesced)

	e.must(second, "rm -rf "+backups+" && mkdir "+backups)
	var atBackup row
	for _, kind := range []string{"full", "incremental"} {
		atBackup = g.committed()
		assert.Contains(e, e.step(second, "virtlvm backup create "+name+" --to-dir "+backups), "created "+kind)
		var manifest struct{ Frozen bool }
		require.NoError(e, json.Unmarshal([]byte(e.must(second, "cat $(ls "+backups+"/*/*.manifest.json | tail -n 1)")), &manifest))
		assert.True(e, manifest.Frozen, kind)
	}
	e.assertCleanDisk(second, "qemu-img convert -O raw $(ls "+backups+"/*/*.vda.qcow2 | tail -n 1) $raw", atBackup)

	last = g.cutPower()
	cut := time.Now()
	g = e.linux(name).ready()
	e.Logf("%s commits again %.0f s after the power cut", name, time.Since(cut).Seconds())
	g.assertRows(last)
	final := g.committed()
	g.stop()
	e.boot(second)
	require.NoError(e, second.StartLockspace(e.ctx))
	replaced := g.systemVolume()
	e.assertCleanVolume(first, replaced, final)
	e.assertCleanVolume(first, snapshots[0].Disks[0].Volume, atSnapshot)

	e.step(second, "virtlvm backup restore "+name+" --dir "+backups)
	e.step(second, "virtlvm guest start "+name+" --on "+second.Name)
	g = e.linux(name).ready()
	g.assertRows(atBackup)
	assert.NotContains(e, g.must(final.query("/var/lib/rows.db")), final.token, "the guest runs from its previous disk")
	final = g.committed()
	g.stop()
	e.assertCleanVolume(second, g.systemVolume(), final)

	e.step(first, "virtlvm guest delete "+name+" --yes")
	assert.Equal(e, before, e.inventory())
	assert.Contains(e, e.must(second, "virtlvm backup verify --dir "+backups), "verified: 2")
}

// clockAfterPause puts the clock of a guest back as a long pause would, and expects the time of the host after each kind of resume.
func clockAfterPause(e *env) {
	const name = "sleeper"
	const lag = 2 * 3600 // seconds
	defer e.removeLinux(name)
	e.step(e.a, "virtlvm guest create "+name+" --image "+e.cloudFile(e.a, "debian.qcow2")+" --vg "+cluster.VG+
		" --memory 512M --ssh-key "+linuxKey+" --start")
	g := e.linux(name).ready()
	testLag := fmt.Sprintf(`shown=$(%s) && test $(($(date +%%s) - shown))`, g.ssh("date +%s"))

	for _, pause := range []string{
		"virtlvm guest pause %[1]s && virtlvm guest resume %[1]s",
		"virsh suspend %[1]s && virsh resume %[1]s",
	} {
		g.must(fmt.Sprintf("date -s @$(($(date +%%s) - %d))", lag))
		e.must(g.host, fmt.Sprintf("%s -gt %d", testLag, lag/2))
		e.step(g.host, fmt.Sprintf(pause, name))
		e.slowlyOn(g.host, fmt.Sprintf("%s -lt %d", testLag, lag/10))
	}
	g.stop()
	e.step(e.a, "virtlvm guest delete "+name+" --yes")
}

// importOVA boots the cloud image from an appliance, which has no cloud-init seed and so no key to log in with.
func importOVA(e *env) { e.bootAppliance("", "hda") }

// convertOVA lets virt-v2v change the appliance to virtio devices.
func convertOVA(e *env) { e.bootAppliance("--convert", "vda") }

func (e *env) bootAppliance(options, target string) {
	const name = "appliance" // as in cloudimage/debian.ovf, like the values below
	before := e.inventory()
	defer e.removeLinux(name)
	e.step(e.a, "virtlvm guest import "+e.cloudFile(e.a, "debian.ova")+" --network 'VM Network=default' --start "+options)
	g := e.linux(name)
	assert.Contains(e, e.must(g.host, "virsh domblklist "+name), target)
	assert.Regexp(e, `(?s)CPU\(s\): +1\n.*Max memory: +393216 KiB`, e.must(g.host, "virsh dominfo "+name))
	assert.Contains(e, e.must(g.host, "ip neighbour show "+g.address), "00:50:56:00:e2:e0")
	g.stop()
	e.step(e.a, "virtlvm guest delete "+name+" --yes")
	assert.Equal(e, before, e.inventory())
}
