package guest

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/platform"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// inputs returns a directory with the descriptors of testdata/import, and small disks for them.
func inputs(t *testing.T) string {
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(dir, os.DirFS("testdata/import")))
	for _, name := range []string{"a.vmdk", "b.vmdk", "c.vmdk", "d.vmdk", "e.vmdk", "a.qcow2", "c.qcow2", "vm-100-disk-1.qcow2"} {
		rig.QEMUTool(t, "qemu-img", "create", "-f", filepath.Ext(name)[1:], dir+"/"+name, "1M")
	}
	return dir
}

func TestImportKeepsASettingOrSaysSo(t *testing.T) {
	suite.Ordinary(t)
	r, dir := newImportRig(t), inputs(t)
	setPlatform(r, nil, func(*platform.Host) {}, "lan", "wan", "prod")
	addBridge(t, r.A, "1")
	addBridge(t, r.B, "1")
	describe := func(a api.GuestImportArgs) string {
		a.Source, a.VG = dir+"/"+a.Source, "vg_san"
		plan, _, err := planImport(r, a, true)
		return fmt.Sprintln(plan.Definition, plan.Notes, err)
	}
	rig.WriteFiles(t, dir, map[string]string{"locked.conf": "lock: backup\n"})
	for file, want := range map[string]string{
		"bios-uuid.ovf": "dropped the BIOS UUID", "boot-iso.ovf": "dropped the boot medium", "nic-order.ovf": `"wan".*"lan"`,
		"ovirt-unplugged.ovf": `"vdb".*<readonly.*state="down".*dropped the disk "b"`, "vbox-cores.ovf": `sockets="1" cores="4"`,
		"five-disks.vmx": `(bus="sata".*){5}`, "generation-id.vmx": "<genid>.*dropped the value of the generation ID",
		"network-boot.vmx": `boot order="2".*<interface.*boot order="1"`, "locked.conf": `is locked \(backup\)`,
		"100.conf": `<genid>7c1e.*"MiB">96<.*cores="2".*localtime.*<serial>data 1<.*virtio-scsi.*bc:24:11:00:00:01.*tag ` +
			`id="42".*notes.*snapshots.*option firewall.*hostpci0`,
	} {
		assert.Regexp(t, "(?s)"+want, describe(api.GuestImportArgs{Source: file}), file)
	}
	assert.Contains(t, describe(api.GuestImportArgs{Source: "100.conf", Networks: []string{"br0,vlan=7"}}),
		`moves from "br0,vlan=42" to br0,vlan=7`)
	setPlatform(r, nil, func(*platform.Host) {})
	assert.Contains(t, describe(api.GuestImportArgs{Source: "host-only.vmx"}), `no network for "hostonly"`)

	r.Completes(api.KindGuestImport, api.GuestImportArgs{Source: dir + "/bios-uuid.ovf", VG: "vg_san", KeepUUID: true})
	assert.Contains(t, r.DefinitionOf(r.A, "bios-uuid"), "<uuid>42111111-")
	assert.Contains(t, describe(api.GuestImportArgs{Source: "bios-uuid.ovf", Name: "twin", KeepUUID: true}), "already has the UUID")
}

func TestImportFindsProxmoxVolumes(t *testing.T) {
	suite.Ordinary(t)
	r, dir := newImportRig(t), t.TempDir()
	plan := func(lines string) (string, error) {
		rig.WriteFiles(t, dir, map[string]string{"9.conf": "memory: 64\nvirtio0: fast:vm-9-disk-0\n" + lines})
		p, _, err := planImport(r, api.GuestImportArgs{Source: dir + "/9.conf", Name: "nine", VG: "vg_san"}, true)
		return fmt.Sprintln(p.Definition, p.Volumes, p.Notes), err
	}
	rig.QEMUTool(t, "qemu-img", "create", dir+"/vm-9-disk-0", "1M")
	_, err := plan("virtio1: /dev/disk/by-id/ata-DISK_1")
	require.ErrorContains(t, err, "passed-through disk")
	_, err = plan("virtio1: slow:vm-9-disk-0")
	require.ErrorContains(t, err, "on both of the storages fast and slow")

	for _, storage := range []string{"/fast", "/slow"} {
		require.NoError(t, os.Mkdir(dir+storage, 0o755))
		rig.QEMUTool(t, "qemu-img", "create", dir+storage+"/vm-9-disk-0.raw", "1M")
	}
	text, err := plan("virtio1: slow:vm-9-disk-0,backup=0\nbios: ovmf")
	require.NoError(t, err)
	assert.Regexp(t, `(?s)pc-i440fx.*/fast/vm-9-disk-0.*/slow/vm-9-disk-0.*backups leave out vdb`, text)
	text, err = plan("bios: ovmf\nefidisk0: fast:vm-9-disk-1,pre-enrolled-keys=1")
	require.NoError(t, err)
	assert.Regexp(t, `(?s)pc-q35.*the chipset is Q35, which Secure Boot requires`, text)
}

func TestImportDecompressesDisks(t *testing.T) {
	suite.Ordinary(t)
	r, dir := newImportRig(t), inputs(t)
	a := api.GuestImportArgs{Source: dir + "/gzip-disk.ovf", VG: "vg_san"}
	rig.QEMUTool(t, "qemu-io", "-c", "write -P 7 512k 64k", dir+"/a.vmdk")
	rig.QEMUTool(t, "gzip", "-k", dir+"/a.vmdk")
	r.Completes(api.KindGuestImport, a)
	rig.QEMUTool(t, "qemu-img", "compare", dir+"/a.vmdk", r.Data("vg_san/gzip-disk-hda"))

	require.NoError(t, os.Truncate(dir+"/a.vmdk.gz", 300))
	a.Name = "cut"
	assert.Contains(t, r.MustAsk(r.A, api.KindGuestImport, a).End().Reason, "cannot decompress")
	assert.False(t, r.Exists("vg_san/cut-hda"))
}
