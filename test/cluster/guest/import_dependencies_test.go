package guest

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

func TestImportMergesALinkedClone(t *testing.T) {
	suite.Ordinary(t)
	r, dir := newImportRig(t), t.TempDir()
	base, clone := dir+"/9000/base-9000-disk-0.qcow2", dir+"/123/vm-123-disk-0.qcow2"
	require.NoError(t, os.Mkdir(dir+"/9000", 0o755))
	require.NoError(t, os.Mkdir(dir+"/123", 0o755))
	rig.QEMUTool(t, "qemu-img", "create", "-f", "qcow2", base, "1M")
	rig.QEMUTool(t, "qemu-io", "-c", "write -P 1 0 512k", base)
	rig.QEMUTool(t, "qemu-img", "create", "-f", "qcow2", "-b", "../9000/base-9000-disk-0.qcow2", "-F", "qcow2", clone)
	rig.QEMUTool(t, "qemu-img", "snapshot", "-c", "old", clone)
	rig.QEMUTool(t, "qemu-io", "-c", "write -P 2 64k 64k", "-c", "write -z 256k 64k", clone)

	copies := t.TempDir()
	rig.WriteFiles(t, copies, map[string]string{
		"123.conf": "memory: 64\nname: linked\nvirtio0: nfs:9000/base-9000-disk-0.qcow2/123/vm-123-disk-0.qcow2,size=1M\n",
	})
	a := api.GuestImportArgs{Source: copies + "/123.conf", VG: "vg_san", Storages: []string{"nfs=" + dir}}
	_, _, err := planImport(r, a, true)
	require.NoError(t, err)

	a.Storages = nil
	require.NoError(t, os.Link(clone, copies+"/vm-123-disk-0.qcow2"))
	_, _, err = planImport(r, a, true)
	require.ErrorContains(t, err, "is a linked clone")
	require.ErrorContains(t, err, "copy it to "+copies+"/base-9000-disk-0.qcow2")

	require.NoError(t, os.Link(base, copies+"/base-9000-disk-0.qcow2"))
	r.Completes(api.KindGuestImport, a)
	rig.QEMUTool(t, "qemu-img", "compare", clone, r.Data("vg_san/linked-vda"))
}

func TestImportKeepsSectorsOrRefuses(t *testing.T) {
	suite.Ordinary(t)
	r, dir := newImportRig(t), t.TempDir()
	plan := func(file, text string) (string, error) {
		rig.WriteFiles(t, dir, map[string]string{file: text})
		p, _, err := planImport(r, api.GuestImportArgs{Source: dir + "/" + file, VG: "vg_san"}, true)
		return p.Definition, err
	}
	rig.QEMUTool(t, "qemu-img", "create", dir+"/flat", "1M")
	const domain = `<domain type='kvm'><name>big</name><memory unit='M'>48</memory><os><type>hvm</type></os><devices>
		<disk><source file='flat'/><target dev='vda' bus='virtio'/><blockio logical_block_size='4096'/></disk></devices></domain>`
	definition, err := plan("big.xml", domain)
	require.NoError(t, err)
	assert.Contains(t, definition, `<blockio logical_block_size="4096" physical_block_size="4096"`)
	_, err = plan("big.xml", strings.Replace(domain, "virtio", "usb", 1))
	require.ErrorContains(t, err, "has sectors of 4096 bytes, which are impossible on IDE")

	rig.WriteFiles(t, dir, map[string]string{"a.vmdk": "# Disk DescriptorFile\nversion=1\nCID=1\nparentCID=ffffffff\ncreateType=\"vmfs\"\n" +
		"RW 2048 VMFS \"flat\"\nddb.logicalSectorSize = \"4096\"\n"})
	_, err = plan("big.vmx", "memsize=64\nnvme0:0.present=TRUE\nnvme0:0.fileName=a.vmdk\n")
	require.ErrorContains(t, err, "has sectors of 4096 bytes, which are impossible on SATA")
}
