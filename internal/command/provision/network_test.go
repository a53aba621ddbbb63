package provision

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"libvirt.org/go/libvirtxml"

	"virtlvm/internal/api"
	"virtlvm/internal/disk/appliance"
	"virtlvm/internal/libvirt/platform"
)

func TestOpenVSwitchBridge(t *testing.T) {
	hosts := []platform.Host{{Switches: []string{"ovs0", "mixed"}}, {Switches: []string{"ovs0"}, Bridges: []string{"mixed"}}}
	d := draft{cluster: cluster{names: []string{"kvm-a", "kvm-b"}, hosts: hosts}, domain: &libvirtxml.Domain{Devices: &libvirtxml.DomainDeviceList{}}}
	require.NoError(t, d.addInterface("ovs0", api.GuestInterface{}))
	doc, err := d.domain.Marshal()
	require.NoError(t, err)
	assert.Contains(t, doc, `<virtualport type="openvswitch">`)
	require.ErrorContains(t, d.addInterface("mixed", api.GuestInterface{}), "a Linux bridge on kvm-b")
}

func TestImportSimplifiesTheName(t *testing.T) {
	name, err := guestName(api.GuestImportArgs{}, appliance.Guest{Name: `Mail [prod], "old"`})
	require.NoError(t, err)
	assert.Equal(t, "Mail prod old", name)
}
