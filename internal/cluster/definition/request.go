package definition

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/domainedit"
	"virtlvm/internal/libvirt/gueststate"
)

// request describes a change to another host, and leaves the rest of its definition alone. It is secret.
type request struct {
	Guest string `json:"guest"`
	UUID  string `json:"uuid"`

	// These are the fields of Layers.
	Disks      map[string][]api.Image `json:"disks"`
	Definition string                 `json:"definition,omitempty"`
	State      gueststate.Bundle      `json:"state,omitempty"`
	OnlyWith   []string               `json:"only_with,omitempty"`
	KeepState  string                 `json:"keep_state,omitempty"`
	// SameTop limits Disks to those whose top image stays the same.
	SameTop bool `json:"same_top,omitempty"`

	// Drives adds, replaces and removes <disk> elements.
	Drives []drive `json:"drives,omitempty"`
	// AllDisks makes Drives the complete list of disks, whatever the host has now. Removable media are kept.
	AllDisks bool `json:"all_disks,omitempty"`
	// Edit changes settings and devices.
	Edit *domainedit.Edit `json:"edit,omitempty"`
	// Claim makes the copy on the receiving host the current one, as if the guest had just run there.
	Claim bool `json:"claim,omitempty"`
}

func (r request) about(g Guest) request {
	r.Guest = g.Name
	r.UUID = g.UUID
	return r
}

var callEdit = api.PeerCall[request, api.None]{Path: "/v1/peer/guest/edit"}

// PeerRoutes returns the route through which other hosts change this host's definitions.
func (e Editor) PeerRoutes() []api.PeerRoute { return []api.PeerRoute{callEdit.Handle(e.answer)} }

func (e Editor) answer(ctx context.Context, _ string, r request) (api.None, error) {
	for target, images := range r.Disks {
		if len(images) == 0 {
			return api.None{}, api.Errorf(api.KindBadRequest, "disk %s of guest %s has no image", target, r.Guest)
		}
	}
	return api.None{}, e.apply(ctx, r, false)
}

// apply makes a change on this host. mayDefine lets a whole definition define a guest that the host does not have.
func (e Editor) apply(ctx context.Context, r request, mayDefine bool) error {
	return e.Local.Change(ctx, r.UUID, func(t *Turn) error {
		dom, err := e.Lookup.Definition(r.Guest, r.UUID)
		if err != nil {
			return err
		}
		if dom != nil {
			return e.applyTo(ctx, t, dom, r)
		}
		if mayDefine && r.replacesAll() {
			return e.replace(ctx, t, r, r.Guest)
		}
		return nil
	})
}

// replacesAll reports whether a request replaces the definition and state on every host.
func (r request) replacesAll() bool { return r.Definition != "" && len(r.OnlyWith) == 0 }

func (r request) setsDrives() bool { return len(r.Drives) > 0 || r.AllDisks }

func (e Editor) applyTo(ctx context.Context, t *Turn, dom *domain.Domain, r request) error {
	switch {
	case r.Edit != nil:
		return e.edit(ctx, t, dom, r.Edit.Apply)
	case r.Claim:
		return e.claim(dom.UUID)
	case r.setsDrives():
		return e.setDrives(ctx, t, r, dom)
	case r.replacesAll() && r.isReplacedIn(dom): // the guest may have run since
		return nil
	case r.replacesAll(), r.Definition != "" && dom.HasImage(r.OnlyWith...):
		return e.replace(ctx, t, r, dom.Name)
	}
	return e.repoint(ctx, t, r, dom)
}

// isReplacedIn reports whether a definition has one of the new top images.
func (r request) isReplacedIn(dom *domain.Domain) bool {
	for _, images := range r.Disks {
		if dom.HasImage(images[0].Path) {
			return true
		}
	}
	return false
}

// claim makes this host's copy of a guest the current one, with its state.
func (e Editor) claim(uuid string) error {
	if err := e.Lookup.Runs.Mark(uuid); err != nil {
		return err
	}
	return e.States().Vouch(uuid)
}

// edit defines the guest with a modified and finished version of this host's definition.
func (e Editor) edit(ctx context.Context, t *Turn, dom *domain.Domain, change func([]byte) ([]byte, error)) error {
	_, err := t.Rewrite(ctx, dom.Name, func(doc []byte) ([]byte, error) {
		doc, err := change(doc)
		if err != nil {
			return nil, err
		}
		return e.Finish(ctx, doc)
	})
	return err
}
