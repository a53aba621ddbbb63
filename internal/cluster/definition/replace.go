package definition

import (
	"context"
	"fmt"
	"path/filepath"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/domainedit"
	"virtlvm/internal/libvirt/gueststate"
)

// replace installs the state and then the definition, so that the guest cannot start with only one of them.
func (e Editor) replace(ctx context.Context, t *Turn, r request, name string) error {
	doc, err := domainedit.WithChains([]byte(r.Definition), name, r.Disks)
	if err != nil {
		return err
	}
	dom, err := domain.Parse(doc)
	if err != nil {
		return err
	}
	_, running, err := e.Lookup.Find(name)
	if tolerate.Failed(err) {
		return err
	}
	if running || dom.UUID != r.UUID {
		return inUse("guest %s is running on %s, or has another UUID", name, e.Lookup.Name)
	}
	previous, err := e.Lookup.State(dom)
	if err != nil {
		return err
	}
	if err = e.installState(dom, r.State, r.KeepState); err == nil {
		err = e.define(ctx, t, doc)
	}
	if err != nil && ctx.Err() == nil && api.KindOf(err) != api.KindUnknown { // otherwise it may still take effect
		if undone := e.installState(dom, previous, ""); undone != nil {
			return fmt.Errorf("%w; the previous NVRAM and TPM state of guest %s could not be put back either: %w", err, name, undone)
		}
	}
	if err != nil || len(r.OnlyWith) > 0 { // a repair does not supersede the state on other hosts
		return err
	}
	return e.States().Replaced(dom.UUID, e.replacedState(dom, r))
}

// replacedState returns the state that installState has written for a change, and a zero Item for each that it has removed.
func (e Editor) replacedState(dom *domain.Domain, r request) gueststate.Bundle {
	replaced := gueststate.Bundle{}
	for _, l := range gueststate.Locations(dom, e.Lookup.Resolver) {
		if !staysAsItIs(l, r.State[l.Name], r.KeepState) {
			replaced[l.Name] = r.State[l.Name]
		}
	}
	return replaced
}

// staysAsItIs reports whether installState leaves a location alone.
func staysAsItIs(l gueststate.Location, item gueststate.Item, label string) bool {
	return !item.Exists() && (l.Implicit || label != "")
}

// replacedLabel names the files that are set aside until their replacement has succeeded.
const replacedLabel = "revert"

// installState replaces the state of a stopped guest. With a label, the previous files are kept. Without one, state
// that the bundle lacks is removed, as it was before the guest's first start.
func (e Editor) installState(dom *domain.Domain, bundle gueststate.Bundle, label string) error {
	all, err := e.Lookup.Definitions()
	if err != nil {
		return err
	}
	resolver := e.Lookup.Resolver
	for _, l := range gueststate.Locations(dom, resolver) {
		item := bundle[l.Name]
		if staysAsItIs(l, item, label) {
			continue
		}
		if other := gueststate.OtherUser(l.Path, dom.UUID, all, resolver); other != "" {
			return inUse("guest %s also uses %s; give it a copy of its own", other, l.Path)
		}
		if label == "" {
			err = gueststate.Replace(resolver.Root+l.Path, item, replacedLabel)
		} else {
			err = gueststate.Restore(resolver.Root+l.Path, item, filepath.Base(label))
		}
		if err != nil {
			return err
		}
	}
	return nil
}
