package domain

import (
	"fmt"
	"html"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func domainWith(content string) string {
	return "<domain type='kvm'><name>vm1</name><uuid>" + uuid + "</uuid>" + content + "</domain>"
}

func inDevices(xml string) string { return "<devices>" + xml + "</devices>" }

func commandLine(args ...string) string {
	xml := "<qemu:commandline xmlns:qemu='" + qemuNamespace + "'>"
	for _, arg := range args {
		xml += "<qemu:arg value='" + html.EscapeString(arg) + "'/>"
	}
	return xml + "</qemu:commandline>"
}

// lockList formats every image as "TARGET PATH MODE".
func lockList(d *Domain) string {
	var all []string
	for _, disk := range d.Disks {
		for _, im := range disk.Images() {
			all = append(all, fmt.Sprintf("%s %s %s", disk.Target, im.Source.Path, im.Role.Mode()))
		}
	}
	return strings.Join(all, "; ")
}

func TestDevicePaths(t *testing.T) {
	for _, c := range [][2]string{
		{"<os><kernel>/a</kernel><initrd>/b</initrd><dtb>/c</dtb><shim>/d</shim></os>", "kernel /a sh; initrd /b sh; dtb /c sh; shim /d sh"},
		{"<os><acpi><table>/a</table><table>/b</table></acpi></os>", "acpi /a sh; acpi-2 /b sh"},
		{"<os><nvram template='/t'>/a</nvram></os>", "nvram /a ex; nvram-template /t sh"},
		{"<os><varstore path='/a'/></os>", "varstore /a ex"},
		{"<sysinfo type='fwcfg'><entry name='x' file='/a'/></sysinfo>", "fw-cfg /a sh"},
		{inDevices("<memory model='nvdimm'><source><path>/a</path></source></memory><memory model='dimm'/>"), "nvdimm /a ex"},
		{inDevices("<memory model='virtio-pmem'><source><path>/a</path></source></memory>"), "virtio-pmem /a ex"},
		{inDevices("<tpm><backend type='emulator'><source type='file' path='/a'/></backend></tpm>"), "tpm /a ex"},
		{inDevices("<tpm><backend type='emulator'><source type='dir' path='/a'/></backend></tpm>"), ""},
		{inDevices("<pstore><path>/a</path></pstore>"), "pstore /a ex"},
		{inDevices("<serial type='file'><source path='/a'/></serial><console type='file'><source path='/a'/></console>"), "chardev /a ex"},
		{inDevices("<serial type='pty'><source path='/dev/pts/1'/><log file='/a'/></serial>"), "log /a ex"},
		{inDevices("<rng><backend model='random'>/a</backend></rng>"), "rng /a sh"},
		{inDevices("<rng><backend model='egd' type='dev'><source path='/a'/></backend></rng>"), "chardev /a ex"},
		{inDevices("<hostdev type='storage'><source><block>/a</block></source></hostdev>"), "hostdev /a ex"},
		{inDevices("<filesystem type='block'><source dev='/a'/><readonly/></filesystem>"), "filesystem /a sh"},
		{inDevices("<interface><rom file='/a'/></interface><audio type='file' path='/b'/>"), "rom /a sh; audio /b ex"},
		{inDevices("<disk type='future'><source dev='/a'/><target dev='vda'/></disk><disk type='block'/>"), "vda /a ex"},
		{inDevices("<disk><source file='/a'/><target dev='vda'/><transient shareBacking='yes'/></disk>"), "vda /a sh"},
		{commandLine("-drive", "file=/a,,b,format=raw", "-device", "nvme,drive=n"), "qemu-arg /a,b ex"},
		{commandLine("-drive", "file.filename=/a,readonly=on", "-hda", "/b"), "qemu-arg /a sh; qemu-arg-2 /b ex"},
		{commandLine("-drive", `file=json:{"driver":"raw",,"file":{"filename":"/a"}}`), "qemu-arg /a ex"},
		{commandLine("--blockdev", "host_device,filename=/a"), "qemu-arg /a ex"},
		{commandLine("-blockdev", `{"file":{"filename":"/a"},"backing":{"file":{"filename":"/b"}}}`), "qemu-arg /b sh; qemu-arg-2 /a ex"},
		{commandLine("-blockdev", `{'filename':'/a','read-only':true}`), "qemu-arg /a sh"},
		{commandLine("-object", "memory-backend-file,mem-path=/a", "-serial", "file:/b"), "qemu-arg /a ex; qemu-arg-2 /b ex"},
		{commandLine("-append", "file=/dev/vg/root", "-cdrom", "/a"), "qemu-arg /a sh"},
	} {
		d, err := Parse([]byte(domainWith(c[0])))
		require.NoError(t, err, c[0])
		assert.Equal(t, c[1], lockList(d), c[0])
	}
}

func TestQEMUArgFormat(t *testing.T) {
	for _, args := range [][]string{
		{"-drive", "file=/a,format=qcow2"},
		{"-blockdev", `{"driver":"qcow2","file":{"driver":"file","filename":"/a"}}`},
		{"-blockdev", "driver=file,filename=/a,node-name=n", "-blockdev", "driver=qcow2,file=n"},
		{"-blockdev", "file,filename=/a,node-name=n", "-blockdev", "qcow2,file=n"},
	} {
		d, err := Parse([]byte(domainWith(commandLine(args...))))
		require.NoError(t, err)
		assert.Equal(t, Source{Path: "/a", Format: "qcow2"}, d.Disks[0].Source, args)
	}
}

func TestDiskProperties(t *testing.T) {
	const luks = "<encryption format='luks' engine='qemu'><secret uuid='u'/><secret usage='n'/></encryption>"
	d, err := Parse([]byte(withDisks(`
		<disk><source file='/a' startupPolicy='optional' fdgroup='g'><foo/></source>` + luks + `<bar/>
		<backingStore type='new'><source file='/b'>` + luks + `</source></backingStore><target dev='vda' bus='virtio'/></disk>
		<disk device='cdrom'><source index='1'/><target dev='hdc' bus='ide'/></disk>
		<disk type='network'><source protocol='nbd'/><target dev='vdb'/></disk>
		<tpm><backend type='emulator' version='2.0' persistent_state='yes'><encryption secret='s'/><source type='file' path='/t'/></backend></tpm>`)))
	require.NoError(t, err)
	want := &Encryption{"luks", "qemu", []Secret{{UUID: "u"}, {Usage: "n"}}}
	assert.Equal(t, Source{Path: "/a", Encryption: want, Optional: true}, d.Disks[0].Source)
	assert.Equal(t, want, d.Disks[0].Backing[0].Encryption)
	assert.Equal(t, []string{"<source fdgroup>", "<source><foo>", "<disk><bar>", `<backingStore type="new">`}, d.Disks[0].Unknown)
	assert.Equal(t, []Drive{{"vda", "virtio", "disk", false}, {"hdc", "ide", "cdrom", true}, {"vdb", "", "disk", false}}, d.Drives)
	assert.Equal(t, []TPM{{"emulator", "2.0", "file", "/t", "s", true}}, d.TPMs)
	assert.True(t, d.Disks[0].Drive())
	assert.False(t, d.Disks[1].Drive())
}

func TestJobImages(t *testing.T) {
	source := func(n string) string {
		return "<source file='/" + n + "'><privateData><nodenames><nodename name='" + n + "'/></nodenames></privateData></source>"
	}
	chain := source("a") + "<backingStore>" + source("b") + "<backingStore>" + source("c") + "</backingStore></backingStore>"
	job := func(kind, content string) string {
		return "<blockjobs><blockjob type='" + kind + "'>" + content + "</blockjob></blockjobs>"
	}
	backup := func(disks string) string {
		return "<backups><domainbackup><disks>" + disks + "</disks></domainbackup></backups>"
	}
	const vda, idle = "<disk dst='vda'/>", "vda /a ex; vda /b sh; vda /c sh"
	for name, c := range map[string]struct{ status, disk, want string }{
		"commit":           {job("commit", vda+"<base node='c'/><top node='b'/><topparent node='a'/>"), "", "vda /a ex; vda /b sh; vda /c ex"},
		"parent of top":    {job("commit", vda+"<topparent node='b'/>"), "", "vda /a ex; vda /b ex; vda /c sh"},
		"active commit":    {job("active-commit", vda+"<base node='c'/>"), "<mirror>" + source("c") + "</mirror>", idle + "; vda /c ex"},
		"pull":             {job("pull", vda+"<base node='c'/>"), "<readonly/>", idle},
		"create":           {job("create", "<src>"+source("n")+"</src>"), "", idle + "; create /n ex"},
		"unplugged disk":   {job("copy", "<chains><disk>"+source("o")+"</disk><mirror>"+source("m")+"</mirror></chains>"), "", idle + "; job /o ex; job /m ex"},
		"push backup":      {backup("<disk name='vda'><target file='/t'/></disk>") + job("backup", vda+"<store>"+source("t")+"</store>"), "", idle + "; backup /t ex"},
		"pull backup":      {backup("<disk name='vda' type='block'><scratch dev='/t'/></disk>"), "", idle + "; backup /t ex"},
		"completed backup": {backup("<disk name='vda' state='complete'><target file='/t'/></disk>"), "", idle},
	} {
		d, err := ParseStatus([]byte("<domstatus>" + c.status + domainWith(inDevices("<disk>"+chain+c.disk+"<target dev='vda'/></disk>")) + "</domstatus>"))
		require.NoError(t, err, name)
		assert.Equal(t, c.want, lockList(d), name)
		assert.Equal(t, name != "completed backup", d.HasJobs(), name)
	}
}

func TestMigrationBlockers(t *testing.T) {
	const invtsc = "<cpu><feature policy='require' name='invtsc'/></cpu>"
	vdagentOn := func(machine string) string {
		return "<os><type machine='" + machine + "'/></os>" + inDevices("<channel type='qemu-vdagent'/>")
	}
	for _, c := range [][2]string{
		{"<os><nvram>/a</nvram></os>" + inDevices("<tpm><backend type='emulator'/></tpm><hostdev type='usb'/><shmem role='master'/>"), "^$"},
		{inDevices("<interface type='hostdev'><teaming type='transient'/></interface>"), "^$"},
		{invtsc + "<clock><timer name='tsc' frequency='1'/></clock>", "^$"},
		{invtsc, "invtsc"},
		{"<launchSecurity type='sev'/>", "launchSecurity"},
		{commandLine("-device", "nvme,drive=n"), "nvme"},
		{commandLine("-device", "usb-audio"), "usb-audio"},
		{commandLine("-chardev", "qemu-vdagent,id=c"), "qemu-vdagent"},
		{vdagentOn("pc-i440fx-7.2"), "qemu-vdagent"},
		{vdagentOn("pc-q35-10.0"), "qemu-vdagent"},
		{vdagentOn("pc-q35-noble"), "qemu-vdagent"},
		{vdagentOn("pc-q35-10.1"), "^$"},
		{vdagentOn("pc-q35-11.0"), "^$"},
		{"<features><hyperv mode='passthrough'/></features>", "hyperv"},
		{inDevices("<channel type='spicevmc'/><sound model='ich9'/><serial><target type='pci-serial'/></serial>"), "^$"},
		{inDevices("<sound model='usb'/>"), "USB model of <sound>"},
		{inDevices("<serial><target type='usb-serial'/></serial>"), "USB model of <serial>"},
		{inDevices("<interface><model type='usb-net'/></interface>"), "USB model of <interface>"},
		{inDevices("<hostdev type='pci'/>"), "host device"},
		{inDevices("<interface type='network'><actual type='hostdev'/></interface>"), "host device"},
		{inDevices("<filesystem/>"), "file system"},
		{inDevices("<shmem name='s'/>"), "shared memory"},
		{inDevices("<disk><transient/></disk>"), "transient"},
		{inDevices("<disk type='nvme'/>"), "local"},
		{inDevices("<disk><backingStore><format type='vmdk'/></backingStore></disk>"), "vmdk"},
	} {
		d, err := ParseStatus([]byte("<domstatus>" + domainWith(c[0]) + "</domstatus>"))
		require.NoError(t, err)
		assert.Regexp(t, c[1], strings.Join(d.MigrationBlockers, ";"), c[0])
	}
}

func TestSharedFileSystem(t *testing.T) {
	h := newHost(t)
	h.file("/proc/self/mounts", "a / ext4 rw\nb /nfs\\040x nfs4 rw\nc /nfs\\040x/tmp tmpfs rw\n")
	h.link("/link", "/nfs x/a")
	for path, want := range map[string]bool{"/a": false, "/nfs x/a": true, "/link": true, "/nfs xy/a": false, "/nfs x/tmp/a": false} {
		assert.Equal(t, want, h.resolver().Shared(path), path)
	}
}

func TestSourceNamesVolume(t *testing.T) {
	h := newHost(t)
	h.link("/loop", "loop")
	for _, c := range []struct {
		source       Source
		named, fails bool
	}{
		{Source{Path: "/dev/mapper/vg-x"}, true, false},
		{Source{Path: "/dev/disk/by-id/dm-uuid-" + lv1}, true, false},
		{Source{Path: "/dev/vg/y"}, false, false},
		{Source{Path: "x"}, false, false},
		{Source{Path: "/loop"}, false, false},
		{Source{Path: "/dev/mapper/vg-y-real"}, false, false},
		{Source{Pool: "gone", Volume: "x.iso"}, false, false},
		{Source{Pool: "gone", Volume: "x"}, false, true},
		{Source{Path: "/dev/mapper/vg-x-real"}, false, true},
		{Source{Path: "/dev/dm-9"}, false, true},
	} {
		named, err := h.resolver().Names(c.source, "vg", "x", lv1)
		assert.Equal(t, []bool{c.named, c.fails}, []bool{named, err != nil}, c.source)
	}
}

func TestBrokenDefinition(t *testing.T) {
	h := newHost(t)
	h.link("/my disk", "/dev/vg/x")
	h.file("/qemu/good.xml", domainWith(""))
	mayName := func() bool {
		all, err := new(Definitions).Read(h.root + "/qemu")
		require.NoError(t, err)
		require.Len(t, all, 2)
		require.Equal(t, "bad", all[0].Name)
		require.Error(t, all[0].Err)
		require.NoError(t, all[1].Err)
		return h.resolver().MayName(all[0], "vg", "x", lv1)
	}
	for text, want := range map[string]bool{
		"": false, "<source dev='/dev/vg/xy'/>": false, "<source pool='p' volume='y'/>": false,
		"<source dev='/dev/vg/x": true, "<path>/dev/mapper/vg-x</path>": true, "<source file='/my disk'/>": true,
		"<source pool='p' volume='x'/>": true, "<arg value='file=/dev//vg/&#120;,if=none'/>": true,
	} {
		h.file("/qemu/bad.xml", text)
		assert.Equal(t, want, mayName(), text)
	}
	require.NoError(t, os.Remove(h.root+"/qemu/bad.xml"))
	h.link("/qemu/bad.xml", "bad.xml")
	assert.True(t, mayName(), "an unreadable file")
}
