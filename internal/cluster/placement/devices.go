package placement

import (
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/libvirt/platform"
)

// DeviceRule keeps an automatic restart from giving a guest whichever PCI or USB device has the address of its own. Each such
// device must have the same vendor and product ID, unless the administrator has named the host.
type DeviceRule struct {
	// IDs are registration.Guest.Devices.
	IDs map[string]string `json:"ids,omitempty"`
	// Named are the guest's allowed hosts.
	Named []string `json:"named,omitempty"`
	// LastHost is where the guest has last run.
	LastHost string `json:"last_host,omitempty"`
}

// Registered describes a guest by its record, for a host that would have to take it over.
func Registered(e registration.Entry) Guest {
	g := Guest{Name: e.Name, Definition: []byte(e.Guest.Definition.XML)}
	if e.Guest.HA != nil {
		g.Devices = &DeviceRule{IDs: e.Guest.Devices, Named: e.Rules().Hosts, LastHost: e.Guest.Run.Host.Name}
	}
	return g
}

// wrongDevices returns how this host fails the DeviceRule of a guest.
func (l Local) wrongDevices(g Guest, devices []platform.Addressed) (problems []string) {
	if g.Devices == nil || slices.Contains(g.Devices.Named, l.Name) {
		return nil
	}
	for _, d := range devices {
		if problem := l.wrongDevice(d, g.Devices.IDs[d.Name]); problem != "" {
			problems = append(problems, problem)
		}
	}
	if len(problems) == 0 {
		return nil
	}

	named := append([]string{l.Name}, g.Devices.Named...)
	if len(g.Devices.Named) == 0 && g.Devices.LastHost != "" {
		named = append(named, g.Devices.LastHost)
	}
	slices.Sort(named)
	remedy := api.Advise("virtlvm ha enable %s --hosts %s", g.Name, strings.Join(slices.Compact(named), ","))
	return []string{fmt.Sprintf("%s; if the guest may use what %s has there, run %s", strings.Join(problems, ", and "), l.Name, remedy)}
}

// wrongDevice compares the device at an address with the one that the guest has used. It returns "" if they match, and also if
// there is none, which hardwareCheck reports unless the device is optional.
func (l Local) wrongDevice(d platform.Addressed, wanted string) string {
	found, err := d.ID(l.Host.Resolver.Root)
	switch {
	case err != nil:
		return fmt.Sprintf("its %s cannot be identified: %v", d.Name, err)
	case found == "" && !l.has(d.Device):
		return ""
	case found == "":
		return fmt.Sprintf("its %s cannot be identified", d.Name)
	case wanted == "":
		return fmt.Sprintf("its %s is %s, and the ID of the guest's device has not been recorded", d.Name, found)
	case found != wanted:
		return fmt.Sprintf("its %s is %s, but the guest has used %s", d.Name, found, wanted)
	}
	return ""
}
