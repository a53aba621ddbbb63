package snapshot

import (
	"virtlvm/internal/domain"
	"virtlvm/internal/gueststate"
	"virtlvm/internal/kinds/kit"
)

// captureState reads the NVRAM and TPM state of a guest.
func (k base) captureState(dom *domain.Domain) (gueststate.Bundle, error) {
	bundle := gueststate.Bundle{}
	for _, l := range gueststate.Locations(dom, k.Resolver) {
		item, err := gueststate.Capture(k.Resolver.Root + l.Path)
		if err != nil {
			return nil, err
		}
		if item.Exists() {
			bundle[l.Name] = item
		}
	}
	return bundle, nil
}

// stateLabel names the files that a revert sets aside until it has succeeded.
const stateLabel = "revert"

// restoreState replaces the state of a stopped guest. State that the bundle lacks is removed, as it was before the
// guest's first start.
func (k base) restoreState(dom *domain.Domain, bundle gueststate.Bundle) error {
	all, err := k.Definitions()
	if err != nil {
		return err
	}
	for _, l := range gueststate.Locations(dom, k.Resolver) {
		if l.Implicit && !bundle[l.Name].Exists() {
			continue
		}
		if other := gueststate.OtherUser(l.Path, dom.UUID, all, k.Resolver); other != "" {
			return kit.InUse("guest %s also uses %s; give it a copy of its own", other, l.Path)
		}
		if err := gueststate.Replace(k.Resolver.Root+l.Path, bundle[l.Name], stateLabel); err != nil {
			return err
		}
	}
	return nil
}
