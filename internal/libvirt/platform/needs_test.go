package platform

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestModelsThatQEMULacks(t *testing.T) {
	const capabilities = `<domainCapabilities><devices>
<graphics supported='yes'><enum name='type'><value>vnc</value></enum></graphics>
<video supported='yes'><enum name='modelType'><value>vga</value></enum></video>
<channel supported='yes'><enum name='type'><value>pty</value></enum></channel>
<redirdev supported='no'/></devices></domainCapabilities>`
	for devices, lack := range map[string]string{
		"<graphics type='vnc'/><video><model type='vga'/></video>":   "",
		"<channel type='qemu-vdagent'/><sound model='ich9'/>":        "", // the capabilities do not tell
		"<graphics type='spice'/><video><model type='qxl'/></video>": "the graphics type spice and the video model qxl",
		"<channel type='spicevmc'/>":                                 "channel type spicevmc",
		"<redirdev bus='usb' type='tcp'/>":                           "redirected bus usb",
	} {
		_, err := NeedsOf([]byte("<domain><devices>" + devices + "</devices></domain>")).Check(capabilities)
		if lack == "" {
			assert.NoError(t, err, devices)
		} else {
			assert.ErrorContains(t, err, lack, devices)
		}
	}
}

func TestWhatTheHostLacks(t *testing.T) {
	const passive = "<devices><disk><source><seclabel model='selinux' relabel='no'/></source></disk></devices>"
	host := Host{Security: []string{"apparmor", "dac"}, Libvirt: 11_003_000, FixedTSC: 2_000_000_000}
	lacks := func(content string) []string { return host.Lacks(NeedsOf([]byte("<domain>" + content + "</domain>"))) }
	for content, count := range map[string]int{
		"<seclabel type='dynamic' model='apparmor'/><seclabel type='none' model='none'/><seclabel type='dynamic'/>": 0,
		"<seclabel type='dynamic' model='selinux'/>":                                                                1,
		"<clock><timer name='tsc' frequency='2000400000'/></clock>":                                                 0,
		"<clock><timer name='tsc' frequency='2400000000'/></clock>":                                                 1,
		passive: 1,
	} {
		assert.Len(t, lacks(content), count, content)
	}
	host.Libvirt = 12_003_000
	assert.Empty(t, lacks(passive))
}

func TestNeeds(t *testing.T) {
	n := NeedsOf([]byte(`<domain type='kvm'><vcpu current='1'>4</vcpu><os firmware='efi'><type machine='pc-q35-10.0'>hvm</type></os>
<cpu check='partial'><model>Haswell</model><topology sockets='4'/></cpu><devices>
<hostdev type='pci'><source><address bus='0x3b' slot='0x00' function='0x1'/></source></hostdev>
<hostdev type='usb'><source><vendor id='0x046d'/><product id='0xc52b'/></source></hostdev>
<hostdev type='usb'><source startupPolicy='optional'><address bus='1' device='2'/></source></hostdev>
<hostdev type='scsi'><source protocol='iscsi'/></hostdev><interface type='bridge'/></devices></domain>`))
	assert.Equal(t, []Device{
		{Name: "PCI device 0000:3b:00.1", Path: "/sys/bus/pci/devices/0000:3b:00.1"}, {Name: "USB device 046d:c52b", Product: "PRODUCT=46d/c52b/"},
	}, n.Devices)
	assert.Equal(t, "pc-q35-10.0", n.Machine)
	assert.NotContains(t, n.CPU, "topology")

	check := func(caps string) (bool, error) {
		return n.Check("<domainCapabilities>" + caps + "</domainCapabilities>")
	}
	_, err := check("<vcpu max='2'/>")
	require.ErrorContains(t, err, "4 CPUs")
	_, err = check("")
	require.ErrorContains(t, err, "no UEFI firmware")
	for usable, want := range map[string]bool{"yes": true, "no": false} {
		settled, err := check("<os><enum name='firmware'><value>efi</value></enum></os><cpu><mode><model usable='" + usable + "'>Haswell</model></mode></cpu>")
		require.NoError(t, err)
		assert.Equal(t, want, settled)
	}
	assert.Empty(t, NeedsOf([]byte("<domain><cpu check='none'><model>qemu64</model></cpu></domain>")).CPU)
}
