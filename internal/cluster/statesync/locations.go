package statesync

import (
	"os"
	"slices"

	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
)

// locations lists the state of a guest that each host has for itself.
func (s *States) locations(dom *domain.Domain) []gueststate.Location {
	var own []gueststate.Location
	for _, location := range gueststate.Locations(dom, s.resolver) {
		unused := location.Implicit && !s.usesImplicitNVRAM(dom, location)
		if !unused && !s.resolver.Shared(location.Path) {
			own = append(own, gueststate.Location{Name: location.Name, Path: location.Path})
		}
	}
	return own
}

// usesImplicitNVRAM reports whether a guest keeps UEFI variables at a location that its definition does not name.
func (s *States) usesImplicitNVRAM(dom *domain.Domain, location gueststate.Location) bool {
	if _, err := os.Lstat(s.resolver.Root + location.Path); err == nil {
		return true
	}
	isOnVolume := slices.ContainsFunc(dom.Disks, func(d domain.Disk) bool { return d.Device == gueststate.NVRAM })
	if isOnVolume {
		return false
	}
	text, err := os.ReadFile(s.registry.DefinitionPath(dom.Name))
	if err != nil { // a transient guest
		return false
	}
	outline, err := s.outlines.Parse(text, domain.ReadOutline)
	return err == nil && outline.UEFI
}

// loaderOf returns the firmware to which the UEFI variables of a guest belong, or "" if libvirt has yet to choose it.
func loaderOf(dom *domain.Domain) string {
	i := slices.IndexFunc(dom.Disks, func(d domain.Disk) bool { return d.Device == "loader" })
	if i < 0 {
		return ""
	}
	return dom.Disks[i].Source.Path
}
