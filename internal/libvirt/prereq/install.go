package prereq

import (
	"virtlvm/internal/base/lazy"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
)

// StateProblems lists why the daemon could not install a guest's NVRAM or TPM state on this host.
func (s *Starter) StateProblems(guest *domain.Domain) (problems []string) {
	if s.definitions == nil {
		s.definitions = lazy.Values(s.Definitions)
	}
	host := s.Host
	host.Definitions = s.definitions
	for _, l := range gueststate.Locations(guest, s.Resolver) {
		if here, err := s.visible(l.Path); l.Implicit || err == nil && !here.Local { // shared state is used in place
			continue
		}
		n := Need{Type: State, Name: l.Path, For: "its " + l.Name}
		if err := host.checkState(guest.UUID, n); err != nil {
			problems = append(problems, n.problem(err))
		}
	}
	return problems
}
