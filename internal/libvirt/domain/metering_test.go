package domain

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"libvirt.org/go/libvirtxml"
)

func TestMeteringHasTheLimitsThatVirshSets(t *testing.T) {
	m, err := ParseMetering([]byte(`<domstatus><domain>
<metadata><tags xmlns='urn:other'><tag>foreign</tag></tags></metadata>
<cputune><quota>17592186044415</quota><global_period>200000</global_period><global_quota>300000</global_quota></cputune>
<throttlegroups><throttlegroup><read_iops_sec>3</read_iops_sec><group_name>g</group_name></throttlegroup></throttlegroups>
<devices>
  <disk><source dev='/dev/vg/a'/><target dev='vda'/><iotune><write_bytes_sec>1</write_bytes_sec></iotune></disk>
  <disk><target dev='vdb'/><iotune><write_bytes_sec>1</write_bytes_sec></iotune></disk>
  <disk><target dev='vdc'/><throttlefilters><throttlefilter group='g'/></throttlefilters></disk>
  <interface><mac address='m'/><actual><bandwidth><inbound average='5'/></bandwidth></actual><target dev='vnet0'/></interface>
</devices></domain></domstatus>`))
	require.NoError(t, err)
	assert.Equal(t, Metering{
		GuestQuota: 1500, HasDisks: true, Devices: []string{"/dev/vg/a"},
		Budgets: []DiskBudget{
			{[]string{"vda"}, libvirtxml.DomainDiskIOTune{WriteBytesSec: 1}},
			{[]string{"vdb"}, libvirtxml.DomainDiskIOTune{WriteBytesSec: 1}},
			{[]string{"vdc"}, libvirtxml.DomainDiskIOTune{ReadIopsSec: 3, GroupName: "g"}},
		},
		Interfaces: []MeteredInterface{{MAC: "m", Device: "vnet0", In: 5000}},
	}, m)

	_, err = ParseMetering([]byte("<domstatus><secret"))
	require.EqualError(t, err, "its status file cannot be read")
}
