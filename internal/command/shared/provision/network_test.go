package provision

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"libvirt.org/go/libvirtxml"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/platform"
)

func TestOpenVSwitchBridge(t *testing.T) {
	hosts := []platform.Host{{Switches: []string{"ovs0", "mixed"}}, {Switches: []string{"ovs0"}, Bridges: []string{"mixed"}}}
	d := Draft{
		Cluster: Cluster{Names: []string{"kvm-a", "kvm-b"}, Hosts: hosts},
		Domain:  &libvirtxml.Domain{Devices: &libvirtxml.DomainDeviceList{}},
	}
	require.NoError(t, d.AddInterface("ovs0", api.GuestInterface{}))
	doc, err := d.Domain.Marshal()
	require.NoError(t, err)
	assert.Contains(t, doc, `<virtualport type="openvswitch">`)
	require.ErrorContains(t, d.AddInterface("mixed", api.GuestInterface{}), "a Linux bridge on kvm-b")
}
