package clone

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/definition"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/membership"
	"virtlvm/internal/command/shared/newvolumes"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain"
)

func (k guestClone) Published(_ context.Context, p plan) (bool, error) {
	all, err := k.Definitions()
	return slices.ContainsFunc(all, func(g *domain.Domain) bool { return g.UUID == p.UUID }), err
}

// Publish implements newvolumes.Publisher. It writes the overlays and the variable stores, and then defines the guest.
func (k guestClone) Publish(ctx context.Context, w activation.Owner, p plan) (notes newvolumes.Notes, err error) {
	for _, d := range p.Disks {
		switch {
		case d.Overlay:
			err = k.Images.Create(ctx, managedlv.Device(d.To), qemuimg.ImageSpec{Size: d.Virtual}.Over(d.Backing, d.Copy.Format))
		case d.Seed:
			notes, err = k.reidentify(ctx, p, d)
		case d.File != nil: // no lock protects it
			err = refuse.TimeoutAsRefusal(k.Files.Unchanged(ctx, *d.File))
		}
		if err != nil {
			return nil, err
		}
	}
	return notes, k.GuestNames().WithName(ctx, w, p.Name, func() error { return k.define(ctx, w, p) })
}

func (k guestClone) define(ctx context.Context, w activation.Owner, p plan) error {
	src, err := k.plannedSource(ctx, p)
	if err != nil {
		return err
	}
	// The plan has accounted for every host. One that has failed since must not block the command.
	if _, err := k.checkHosts(ctx, p); err != nil && api.KindOf(err) != api.KindUnknown {
		return err
	}
	for _, f := range p.State {
		if err := k.copyState(src, f, w.Key); err != nil {
			return err
		}
	}
	doc, err := p.definition(src)
	if err != nil {
		return err
	}
	return k.Editor().Edit(ctx, w.Key, definition.Guest{Name: p.Name, UUID: p.UUID}, definition.Define(doc))
}

// Install implements newvolumes.Publisher. It registers the guest.
func (k guestClone) Install(ctx context.Context, w activation.Owner, p plan) (newvolumes.Notes, error) {
	return k.newGuest(p).RegisterIfPossible(ctx, w)
}

func (k guestClone) newGuest(p plan) membership.NewGuest {
	original, _ := k.Registry.Lookup(p.Guest)
	return membership.NewGuest{Deps: k.Deps, Name: p.Name, UUID: p.UUID, Hosts: original.Rules().Hosts}
}

func (k guestClone) Withdraw(_ context.Context, _ activation.Owner, p plan) (notes newvolumes.Notes, _ error) {
	for _, f := range p.State {
		notes = append(notes, k.discardState(f))
	}
	return notes, nil
}
