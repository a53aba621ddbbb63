package platform

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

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
