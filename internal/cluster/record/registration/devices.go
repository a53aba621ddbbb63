package registration

import (
	"encoding/json"
	"maps"

	"virtlvm/internal/base/model"
)

// Guest.Devices is a section of its own, which release 0.6.0 preserves.
var devicesSection = model.SectionDevices.Name

type storedDevices struct {
	Version int               `json:"version"`
	ID      string            `json:"id"` // of the registration
	IDs     map[string]string `json:"ids"`
}

// decodeDevices returns the devices of a registration, and the version of their section. They are unknown if the section is
// unreadable, or left from an earlier registration.
func decodeDevices(s Sections, id string) (ids map[string]string, version int) {
	var stored storedDevices
	err := json.Unmarshal(s[devicesSection], &stored)
	if err != nil || stored.ID != id {
		return nil, stored.Version
	}
	return stored.IDs, stored.Version
}

// encodeDevices leaves the section alone unless the devices have changed, because a host also encodes records that it may only read.
func (g *Guest) encodeDevices(s Sections) {
	if stored, _ := decodeDevices(s, g.ID); maps.Equal(stored, g.Devices) {
		return
	}
	if len(g.Devices) == 0 {
		delete(s, devicesSection)
		return
	}
	s[devicesSection], _ = json.Marshal(storedDevices{Version: model.SectionDevices.Version, ID: g.ID, IDs: g.Devices}) // plain data
}
