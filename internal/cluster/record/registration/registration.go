// Package registration is the part of a guest's record that makes the guest belong to the cluster: its definition,
// NVRAM and TPM state, its current run and its restart policy. It performs no I/O. The format is described in
// docs/reference/records.md.
package registration

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/libvirt/gueststate"
)

// Version is the format of the sections. A reader refuses a higher one, because writing it back could lose fields.
const Version = 1

// The sections of a record. State is separate, so that it need not be kept in memory.
const (
	guestSection = "guest"
	statePrefix  = "state/"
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
	// Firmware is that of the stored NVRAM; if it is zero, that of Definition. See FollowFirmware.
	Firmware       Firmware `json:"firmware,omitzero"`
	FormerFirmware Firmware `json:"former_firmware,omitzero"`
	Run            Run      `json:"run"`
	HA             *Policy  `json:"ha,omitempty"`
}

// Policy enables automatic restarts.
type Policy struct {
	Priority    int      `json:"priority"`
	Hosts       []string `json:"hosts,omitempty"` // empty: all
	MaxRestarts int      `json:"max_restarts"`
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

// Decode reads the registration in a record. It fails if there is none.
func Decode(s Sections) (*Guest, error) {
	var g Guest
	err := json.Unmarshal(s[guestSection], &g)
	switch {
	case g.Version > Version:
		return nil, api.NewError(api.KindUnsupported, "it was written by a newer version of virtlvm; upgrade this host")
	case err != nil, g.Version < 1, g.Definition.XML == "":
		return nil, api.NewError(api.KindInternal, "it contains no valid registration; run 'virtlvm guest unregister' and register the guest again")
	}
	return &g, nil
}

// Encode stores the registration in a record.
func (g *Guest) Encode(s Sections) {
	s[guestSection], _ = json.Marshal(g) // plain data
}

// Remove deletes the registration and the state from a record.
func Remove(s Sections) {
	maps.DeleteFunc(s, func(name string, _ []byte) bool { return name == guestSection || strings.HasPrefix(name, statePrefix) })
}

// Item returns a piece of state, which is the zero Item if the record has none.
func (g *Guest) Item(s Sections, name string) (item gueststate.Item, err error) {
	if g.State[name] == "" {
		return item, nil
	}
	if err := json.Unmarshal(s[statePrefix+name], &item); err != nil || item.Digest != g.State[name] {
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
