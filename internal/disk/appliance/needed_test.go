package appliance

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// Places in the fixtures before which a test inserts something.
const (
	inOS       = "</os>"
	inDevices  = "</devices>"
	inDisk     = `<boot order="1"/>`
	inConf     = "sockets: 1"
	inVMX      = "memSize"
	inHardware = "</VirtualHardwareSection>"
)

func TestWhatTheGuestNeedsIsNotDropped(t *testing.T) {
	item := func(subtype string) string {
		return "<Item><InstanceID>99</InstanceID><ResourceType>1</ResourceType><ResourceSubType>" + subtype +
			"</ResourceSubType><HostResource>ovf:/disk/x</HostResource></Item>"
	}
	for _, tt := range []struct{ file, place, text, want string }{
		{"wiki.xml", inOS, "<kernel>/boot/vmlinuz</kernel>", "a kernel outside its disks"},
		{"wiki.xml", `<loader secure`, "<loader>/usr/share/OVMF/OVMF32_CODE_4M.fd</loader>", uefi32},
		{"wiki.xml", inDevices, "<filesystem><source dir='/srv'/></filesystem>", "a directory of its host"},
		{"wiki.xml", inDevices, "<memory model='nvdimm'/>", "persistent memory"},
		{"wiki.xml", inDevices, "<hostdev type='scsi'/>", "a passed-through SCSI device"},
		{"wiki.xml", inDevices, "<hostdev type='pci'><boot order='2'/></hostdev>", "a passed-through boot device"},
		{"wiki.xml", "</qemu:commandline>", `<qemu:arg value="-drive"/>`, "-drive among"},
		{"wiki.xml", "</domain>", `<qemu:override><qemu:property name="logical_block_size"/></qemu:override>`, "block_size"},
		{"wiki.xml", inDisk, "<blockio logical_block_size='4k'/>", "gives disk 2 a sector size"},
		{"wiki.xml", inDisk, "<blockio logical_block_size='520'/>", "gives disk 2 a sector size"},
		{"wiki.xml", inDisk, "<geometry cyls='100'/>", "gives disk 2 a geometry"},
		{"files.conf", inConf, "virtiofs0: projects\n", "a directory of its host (virtiofs0)"},
		{"files.conf", inConf, "args: -kernel /root/vmlinuz\n", "-kernel among"},
		{"files.conf", inConf, "args: -device scsi-hd,logical_block_size=4096\n", "block_size among"},
		{"files.conf", "ide2;scsi0", "hostpci0\nhostpci0: 01:00\n#", "a passed-through boot device (hostpci0)"},
		{"mail.vmx", inVMX, "nvdimm0:0.present = TRUE\n", "persistent memory"},
		{"mail.vmx", inVMX, "sharedFolder0.present = TRUE\nsharedFolder0.enabled = TRUE\n", "a directory of its host"},
		{"mail.vmx", inVMX, "scsi0:9.present = TRUE\nscsi0:9.deviceType = scsi-passthru\n", "a passed-through SCSI device"},
		{"vmware.ovf", inHardware, item("vmware.nvdimm"), "persistent memory"},
		{"vmware.ovf", inHardware, item("vmware.scsi.passthrough"), "a passed-through SCSI device"},
	} {
		_, err := parse(tt.file, fixture(t, tt.file, tt.place, tt.text+tt.place))
		assert.ErrorContains(t, err, tt.want, tt.text)
	}
}

func TestDisksKeepTheirLayoutAndNames(t *testing.T) {
	g, added := news(t, "wiki.xml", fixture(t, "wiki.xml", inDisk, inDisk+`<blockio logical_block_size="4096" physical_block_size="8192"/>
		<geometry cyls="100" heads="16" secs="63" trans="lba"/><wwn>5000C50015EA71AD</wwn><vendor>ACME</vendor><product>Disk 1</product>`))
	assert.Empty(t, added)
	assert.Equal(t, Layout{4096, 8192, 100, 16, 63, "lba"}, g.Disks[1].Layout)
	assert.Equal(t, Names{"5000c50015ea71ad", "ACME", "Disk 1"}, g.Disks[1].Names)

	g, added = news(t, "files.conf", fixture(t, "files.conf", "backup=0", "backup=0,wwn=0x5000c50015ea71ad,cyls=100,heads=16,secs=63",
		inConf, "args: -set device.scsi3.physical_block_size=8192 -global scsi-hd.physical_block_size=4096 "+
			"-set device.scsi3.logical_block_size=4096"))
	assert.Empty(t, added)
	assert.Equal(t, Layout{PhysicalSector: 4096}, g.Disks[0].Layout)
	assert.Equal(t, Layout{LogicalSector: 4096, PhysicalSector: 8192}, g.Disks[1].Layout)
	assert.Equal(t, Layout{Cylinders: 100, Heads: 16, Sectors: 63}, g.Disks[2].Layout)
	assert.Equal(t, "0x5000c50015ea71ad", g.Disks[2].WWN)

	_, added = news(t, "files.conf", fixture(t, "files.conf", inConf, "hostpci0: 01:00"))
	assert.Equal(t, passedThroughDisks+"; the setting hostpci0", added)
}

func TestMemoryInCells(t *testing.T) {
	const cells = `<cpu><numa><cell id="0" memory="1048576"/><cell id="1" memory="512" unit="MiB"/></numa></cpu>`
	const devices = `<memory model="dimm"><target><size unit="MiB">128</size></target></memory>
		<memory model="virtio-mem"><target><size unit="GiB">8</size><requested unit="MiB">64</requested></target></memory>`
	g, _ := news(t, "wiki.xml", fixture(t, "wiki.xml", `<memory unit="GiB">2</memory>`, cells))
	assert.EqualValues(t, 1536<<20, g.Memory)
	g, _ = news(t, "wiki.xml", fixture(t, "wiki.xml", "<devices>", cells+"<devices>"+devices))
	assert.EqualValues(t, (1536+128+64)<<20, g.Memory)
}

func TestUEFIInROMIsUEFI(t *testing.T) {
	for loader, isUEFI := range map[string]bool{"/usr/share/ovmf/OVMF.fd": true, "/usr/lib/xen/boot/hvmloader": false} {
		g, err := parse("wiki.xml", fixture(t, "wiki.xml", ` firmware="efi"`, "", `<loader secure="yes"/>`, "<loader>"+loader+"</loader>"))
		require.NoError(t, err)
		assert.Equal(t, isUEFI, g.UEFI, loader)
	}
}

func TestOnlyProxmoxVolumesAreBackingFiles(t *testing.T) {
	const clone = "nfs:9000/base-9000-disk-0.qcow2/123/vm-123-disk-0.qcow2"
	for backing, want := range map[string]string{
		"../9000/base-9000-disk-0.qcow2": "nfs:9000/base-9000-disk-0.qcow2",
		"snap-old-vm-123-disk-0.qcow2":   "nfs:123/snap-old-vm-123-disk-0.qcow2",
		"../124/vm-124-disk-0.qcow2":     "",
		"../../base-1":                   "",
		"/srv/base-1":                    "",
		"nbd:base-1":                     "",
	} {
		assert.Equal(t, want, backingVolume(clone, backing), backing)
	}
}
