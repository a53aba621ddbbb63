package registration

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestDevicesBelongToOneRegistration(t *testing.T) {
	guest := Guest{Version: Version, ID: "first", Definition: Definition{XML: "<domain/>"}}
	without := Sections{}
	guest.Encode(without)

	guest.Devices = map[string]string{"PCI device 0000:3b:00.1": "8086:1521"}
	sections := Sections{}
	guest.Encode(sections)
	assert.Equal(t, without[guestSection], sections[guestSection], "release 0.6.0 rewrites that section")
	assert.JSONEq(t, `{"version":1,"id":"first","ids":{"PCI device 0000:3b:00.1":"8086:1521"}}`, string(sections["devices"]))
	decoded, err := Decode(sections)
	require.NoError(t, err)
	assert.Equal(t, guest.Devices, decoded.Devices)

	sections["devices"] = []byte(`{"version":1,"id":"earlier","ids":{"PCI device 0000:3b:00.1":"8086:1521"}}`)
	decoded, err = Decode(sections)
	require.NoError(t, err)
	assert.Empty(t, decoded.Devices)

	sections["devices"] = []byte(`{"version":2}`)
	_, err = Decode(sections)
	require.ErrorContains(t, err, "newer version")

	Remove(sections)
	assert.Empty(t, sections)
}
