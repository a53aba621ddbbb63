// Package registration is the part of a guest's record that makes the guest belong to the cluster: its definition,
// NVRAM and TPM state, its current run, its placement rules and its restart policy. It performs no I/O. The format is
// described in docs/development/records.md.
package registration

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/libvirt/gueststate"
)

// Version is the format of the sections. A reader refuses a higher one, because writing it back could lose fields.
var Version = model.SectionGuest.Version

// The sections of a record. State is separate, so that it need not be kept in memory.
var (
	guestSection     = model.SectionGuest.Name
	placementSection = model.SectionPlacement.Name
	statePrefix      = model.SectionState.Name
)

// Sections is the content of a record.
type Sections = map[string][]byte

// Guest is a registered guest.
type Guest struct {
	Version int `json:"version"`
	// ID is random. It tells a host whether its notes refer to an earlier registration of the same guest.
	ID         string     `json:"id"`
	Definition Definition `json:"definition"`
	// Earlier lists the digests of the latest superseded and rejected definitions, oldest first.
	Earlier []string `json:"earlier,omitempty"`
	// Conflicts are edits that were not based on Definition, at most one per host.
	Conflicts []Definition `json:"conflicts,omitempty"`
	// State contains the digest of each piece of state, by gueststate.Location.Name.
	State map[string]string `json:"state,omitempty"`
	// Firmware is the firmware to which the stored NVRAM belongs. If it is zero, that is the one in Definition.
	Firmware Firmware `json:"firmware,omitzero"`
	// FormerFirmware is the firmware of the NVRAM that FollowFirmware has withdrawn.
	FormerFirmware Firmware `json:"former_firmware,omitzero"`
	Run            Run      `json:"run"`
	HA             *Policy  `json:"ha,omitempty"`
	// OwnRules are the placement rules that do not depend on HA. Rules returns those in force.
	OwnRules api.PlacementRules `json:"-"`
	// Devices has the vendor and product ID of each PCI or USB device that the guest has last used, by platform.Device.Name.
	Devices map[string]string `json:"-"`
}

// Policy enables automatic restarts.
type Policy struct {
	Priority    int      `json:"priority"`
	Hosts       []string `json:"hosts,omitempty"` // empty: all
	MaxRestarts int      `json:"max_restarts"`
	Placement
}

// Placement is the part of a Policy that relates a guest to others.
type Placement struct {
	Apart string `json:"apart,omitempty"` // the keep-apart group
	Delay int64  `json:"delay,omitempty"` // seconds from its start to that of lower priorities
}

// storedPlacement is a section of its own, because release 5282abb drops unknown fields when it writes a Guest.
type storedPlacement struct {
	Version int    `json:"version"`
	ID      string `json:"id"` // of the registration
	Placement
}

// Entry is a registered guest as one host last read it.
type Entry struct {
	UUID, Name string
	Volume     model.Volume // of the record
	Generation uint64
	// Guest is nil if the record has never been readable. It must not be modified.
	Guest *Guest
	// Err is set if the latest read failed.
	Err error
}

// Remembered is what a host knows of a registration without its record. It is zero if the host knows nothing, or the
// administrator has given up a lost record.
type Remembered struct {
	// Registered means that no command has ended the registration, and Unregistered that one has while the record was intact.
	Registered, Unregistered bool
	// Protected is set if the guest was restarted automatically. HA is then its policy, unless an earlier release has written the note.
	Protected bool
	HA        *Policy
	// Rules are the placement rules that do not depend on HA.
	Rules api.PlacementRules
}

// Policy returns the restart policy, which is zero if there is none.
func (e Entry) Policy() Policy {
	if e.Guest == nil || e.Guest.HA == nil {
		return Policy{}
	}
	return *e.Guest.HA
}

// Decode reads the registration in a record. It fails if there is none.
func Decode(s Sections) (*Guest, error) {
	var guest Guest
	var placement storedPlacement
	guestErr := json.Unmarshal(s[guestSection], &guest)
	placementErr := json.Unmarshal(s[placementSection], &placement)
	rules, rulesVersion := decodeRules(s, guest.ID)
	devices, devicesVersion := decodeDevices(s, guest.ID)

	// A newer format need not decode without an error, so the version is checked first.
	hasNewerSection := rulesVersion > model.SectionRules.Version || devicesVersion > model.SectionDevices.Version
	if max(guest.Version, placement.Version) > Version || hasNewerSection {
		return nil, api.NewError(api.KindUnsupported, "it was written by a newer version of virtlvm; upgrade this host")
	}
	if guestErr != nil || guest.Version < 1 || guest.Definition.XML == "" {
		return nil, api.Errorf(api.KindInternal, "it contains no valid registration; run %s and register the guest again",
			api.Advise("virtlvm guest unregister GUEST"))
	}

	// The placement is optional, and may be left from an earlier registration.
	hasPlacement := placementErr == nil && placement.ID == guest.ID
	if hasPlacement && guest.HA != nil {
		guest.HA.Placement = placement.Placement
	}
	guest.OwnRules = rules
	guest.Devices = devices
	return &guest, nil
}

// Encode stores the registration in a record.
func (g *Guest) Encode(s Sections) {
	g.encodeRules(s)
	g.encodeDevices(s)

	withoutPlacement := *g
	delete(s, placementSection)
	if g.HA != nil && g.HA.Placement != (Placement{}) {
		placement := storedPlacement{Version: Version, ID: g.ID, Placement: g.HA.Placement}
		s[placementSection], _ = json.Marshal(placement) // plain data

		policy := *g.HA
		policy.Placement = Placement{}
		withoutPlacement.HA = &policy
	}
	s[guestSection], _ = json.Marshal(withoutPlacement)
}

// Remove deletes the registration and the state from a record.
func Remove(s Sections) {
	maps.DeleteFunc(s, func(name string, _ []byte) bool {
		return slices.Contains([]string{guestSection, placementSection, rulesSection, devicesSection}, name) ||
			strings.HasPrefix(name, statePrefix)
	})
}

// Item returns a piece of state, which is the zero Item if the record has none.
func (g *Guest) Item(s Sections, name string) (gueststate.Item, error) {
	digest := g.State[name]
	if digest == "" {
		return gueststate.Item{}, nil
	}

	var item gueststate.Item
	err := json.Unmarshal(s[statePrefix+name], &item)
	if err != nil || item.Digest != digest {
		return item, fmt.Errorf("the record contains no valid %s state", name)
	}
	return item, nil
}

// SetItem replaces a piece of state. The zero Item deletes it.
func (g *Guest) SetItem(s Sections, name string, item gueststate.Item) {
	if !item.Exists() {
		delete(g.State, name)
		delete(s, statePrefix+name)
		return
	}

	if g.State == nil {
		g.State = map[string]string{}
	}
	g.State[name] = item.Digest
	s[statePrefix+name], _ = json.Marshal(item) // plain data
}

// StateHost returns the host that needs no installation of the guest's state, because the state comes from there.
func (g *Guest) StateHost() string { return cmp.Or(g.Run.Host.Name, g.Definition.Host) }
