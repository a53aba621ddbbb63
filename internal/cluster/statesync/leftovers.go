package statesync

import (
	"path/filepath"
	"slices"
	"time"

	"virtlvm/internal/libvirt/gueststate"
	"virtlvm/internal/libvirt/running"
)

// Leftovers returns the state that a guest without a definition has left here, unless another guest has taken its path.
// name may be empty.
func (s *States) Leftovers(uuid, name string) ([]gueststate.Location, error) {
	files := s.note(uuid).Files
	if files == nil {
		files = s.defaultLeftovers(uuid, name)
	}
	if len(files) == 0 {
		return nil, nil
	}
	defined, err := s.defined()
	if err != nil {
		return nil, err
	}

	for _, other := range defined {
		if other.UUID == uuid {
			continue
		}
		for _, taken := range gueststate.Locations(other, s.resolver) {
			files = slices.DeleteFunc(files, func(l gueststate.Location) bool { return l.Path == taken.Path })
		}
	}
	return files, nil
}

// defaultLeftovers returns the state at libvirt's default paths, for a guest whose run an earlier release has not described.
func (s *States) defaultLeftovers(uuid, name string) []gueststate.Location {
	candidates := []gueststate.Location{{Name: gueststate.TPM, Path: gueststate.LibvirtDir + "/swtpm/" + uuid}}
	hasRun := !running.RunsIn(s.stateDir).Last(uuid).IsZero()
	if hasRun && name != "" {
		for _, suffix := range []string{"_VARS.fd", "_VARS.qcow2"} {
			path := gueststate.LibvirtDir + "/qemu/nvram/" + filepath.Base(name+suffix)
			candidates = append(candidates, gueststate.Location{Name: gueststate.NVRAM, Path: path})
		}
	}
	return slices.DeleteFunc(candidates, func(l gueststate.Location) bool {
		_, found := s.source(uuid, l, time.Time{})
		return !found
	})
}

// Remains reports whether a guest may have left state here, which the time of its last run must outlive.
func (s *States) Remains(uuid string) bool {
	locations, err := s.Leftovers(uuid, "")
	return err != nil || slices.ContainsFunc(locations, func(l gueststate.Location) bool {
		_, found := s.source(uuid, l, time.Time{})
		return found
	})
}
