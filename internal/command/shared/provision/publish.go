package provision

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/definition"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/membership"
	"virtlvm/internal/command/shared/newvolumes"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/domain"
)

// Published implements newvolumes.Publisher.
func (k Base) Published(ctx context.Context, p Plan) (bool, error) {
	if k.lostUUID(ctx, p) != nil {
		return false, nil
	}
	if !p.Register {
		return k.defined(p)
	}
	return k.newGuest(p).IsRegistered(ctx, p.VG)
}

func (k Base) newGuest(p Plan) membership.NewGuest {
	return membership.NewGuest{Deps: k.Deps, Name: p.Name, UUID: p.UUID}
}

func (k Base) defined(p Plan) (bool, error) {
	all, err := k.Definitions()
	return slices.ContainsFunc(all, func(g *domain.Domain) bool { return g.UUID == p.UUID }), err
}

// Publish implements newvolumes.Publisher.
func (k Base) Publish(ctx context.Context, w activation.Owner, p Plan) (newvolumes.Notes, error) {
	if err := k.GuestNames().WithName(ctx, w, p.Name, func() error { return k.define(ctx, w, p) }); err != nil {
		return nil, err
	}
	if err := k.writeVariables(ctx, p); err != nil {
		return nil, err
	}
	for _, medium := range []command.Target{p.Medium, p.OtherMedium} {
		if medium.Name == "" {
			continue
		}
		if err := k.Locking().ConfirmReference(ctx, w, medium.Name, medium.Volume); err != nil {
			return nil, err
		}
	}

	if !p.Register {
		return nil, nil
	}
	return nil, k.newGuest(p).Register(ctx, w, p.VG)
}

// define repeats the checks of the guest's identity, and defines it on this host.
func (k Base) define(ctx context.Context, w activation.Owner, p Plan) error {
	if err := k.lostUUID(ctx, p); err != nil {
		return err
	}
	// The plan has accounted for every host. One that has failed since must not block the command.
	if err := k.checkName(ctx, p); err != nil && api.KindOf(err) != api.KindUnknown {
		return err
	}
	return k.Editor().Edit(ctx, w.Key, definition.Guest{Name: p.Name, UUID: p.UUID}, definition.Define([]byte(p.Definition)))
}

// Install implements newvolumes.Publisher. Nothing follows the commit point.
func (Base) Install(context.Context, activation.Owner, Plan) (newvolumes.Notes, error) {
	return nil, nil
}

// Withdraw implements newvolumes.Publisher.
func (k Base) Withdraw(ctx context.Context, w activation.Owner, p Plan) (notes newvolumes.Notes, _ error) {
	defined, err := k.defined(p)
	if err != nil || k.lostUUID(ctx, p) != nil {
		return nil, err
	}
	if p.Register {
		kept, err := managedlv.KeptNote(record.VolumeName(p.VG, p.UUID), k.discardRecord(ctx, w, p))
		if err != nil {
			return nil, err
		}
		notes.Add("%s", kept)
	}
	if !defined {
		return notes, nil
	}

	tolerate.Warn(ctx, "remove the UEFI variables of guest "+p.Name, k.removeVariables(p))
	err = k.Editor().Edit(ctx, w.Key, definition.Guest{Name: p.Name, UUID: p.UUID}, definition.Undefine())
	if err != nil && !kind.IsTransient(ctx, err) { // a clean-up is repeated also in a cancelled command
		notes.Add("its definition remains on %s: %v", k.Host, err)
		return notes, nil
	}
	return notes, err
}

func (k Base) discardRecord(ctx context.Context, w activation.Owner, p Plan) error {
	name := record.VolumeName(p.VG, p.UUID)
	if _, err := k.Engine.Lookup(ctx, name); inventory.IsGone(err) {
		return nil
	}
	w.Guest = p.UUID
	v, err := k.Engine.Acquire(ctx, w, name, model.RoleMirror)
	if err != nil {
		return err
	}
	return k.Records().Discard(ctx, w, v)
}
