package restore

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/definition"
	"virtlvm/internal/command/shared/backups"
	"virtlvm/internal/command/shared/guestdisk"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/newvolumes"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
)

func (d disk) attachedTo(dom *domain.Domain) bool {
	return dom != nil && slices.ContainsFunc(dom.Disks, func(at domain.Disk) bool { return at.Source.Path == managedlv.Device(d.To) })
}

// Published implements newvolumes.Publisher.
func (k restorer) Published(_ context.Context, p plan) (bool, error) {
	if !p.restoresGuest() {
		return false, nil
	}
	dom, err := k.defined(p)
	if p.copiesNothing() {
		return dom != nil, err
	}
	return slices.ContainsFunc(p.Disks, func(d disk) bool { return d.attachedTo(dom) }), err
}

// Publish implements newvolumes.Publisher.
func (k restorer) Publish(ctx context.Context, w activation.Owner, p plan) (newvolumes.Notes, error) {
	if !p.restoresGuest() {
		return nil, nil
	}
	if !p.New {
		if err := k.replaceLost(ctx, w, p); err != nil {
			return nil, err
		}
		for _, t := range slices.Concat(p.Old, p.Dropped) {
			k.Sources().RecordFormat(ctx, w, t.Name)
		}
		if err := k.prepareKept(ctx, w, p); err != nil {
			return nil, err
		}
		beside := append(p.oldNames(), p.keptNames()...)
		if p.Current != "" { // the undo needs a record
			beside = append(p.newNames(), beside...)
		}
		user := guestdisk.User{Guest: p.Name, UUID: p.UUID}
		if _, err := k.Intents().Intend(ctx, w, user, api.KindBackupRestore, p, beside); err != nil {
			return nil, err
		}
		if err := k.savePrevious(ctx, w, p); err != nil {
			return nil, err
		}
	}

	notes, err := k.readdress(ctx, p)
	if err != nil {
		return nil, err
	}

	present, _ := k.defined(p) //nolint:errcheck // in doubt, the names are locked
	hasItsName := present != nil && present.Name == p.Name
	if hasItsName {
		return notes, k.define(ctx, w.Key, p)
	}
	return notes, k.GuestNames().WithName(ctx, w, p.Name, func() error { return k.define(ctx, w.Key, p) })
}

// define repeats the checks of the other hosts, and passes the commit point.
func (k restorer) define(ctx context.Context, key string, p plan) error {
	// The plan has accounted for every host. One that has failed since must not block the command.
	elsewhere, _, err := k.checkHosts(ctx, p)
	if err != nil && api.KindOf(err) != api.KindUnknown {
		return err
	}
	for _, host := range elsewhere {
		if !slices.Contains(p.Elsewhere, host) && !slices.Contains(p.Silent, host) {
			return refuse.InUse("the guest was defined on %s during the restore", host)
		}
	}
	return k.defineUnchecked(ctx, key, p)
}

func (k restorer) defineUnchecked(ctx context.Context, key string, p plan) error {
	g, err := k.readGuest(ctx, p)
	if err != nil {
		return err
	}
	return k.Editor().Edit(ctx, key, definition.Guest{Name: p.Name, UUID: p.UUID}, definition.Define(g.xml))
}

// Withdraw implements newvolumes.Publisher. A failed Publish leaves nothing, but the job may have found damage.
func (k restorer) Withdraw(ctx context.Context, w activation.Owner, p plan) (newvolumes.Notes, error) {
	if p.Origin != nil {
		backups.ReportOrigin(ctx, k.Deps, w.Key, *p.Origin)
	} else {
		backups.Review(ctx, k.Deps, p.Dir)
	}
	return nil, k.dropPrevious(ctx, w, p)
}

// Install implements newvolumes.Publisher. It supersedes the old volumes, writes the NVRAM and TPM state, and updates the
// other hosts or registers the guest.
func (k restorer) Install(ctx context.Context, w activation.Owner, p plan) (newvolumes.Notes, error) {
	if p.AllowDamaged {
		backups.WarnSalvaged(ctx, k.Deps, w.Key)
		backups.Review(ctx, k.Deps, p.Dir)
	}
	if !p.restoresGuest() {
		return nil, nil
	}
	if !p.New {
		backups.CancelDeletion(ctx, k.Deps, p.UUID)
	}
	if p.copiesNothing() {
		return k.installKept(ctx, w, p)
	}
	if err := k.checkNotOvertaken(ctx, w, p); err != nil {
		return nil, err
	}
	if err := k.checkStillIntended(ctx, w, p); err != nil {
		return nil, err
	}
	if err := k.supersedeOld(ctx, w, p); err != nil {
		return nil, err
	}
	if err := k.attributeDropped(ctx, w, p); err != nil {
		return nil, err
	}
	if err := k.restoreState(ctx, w.Key, p); err != nil {
		return nil, err
	}
	canUndo, err := k.commitPrevious(ctx, w, p)
	if err != nil {
		return nil, err
	}

	notes := k.notes(ctx, p, w.Key)
	if canUndo {
		notes.Add("to undo the restore, run %s", api.Advise("virtlvm backup restore %s --undo", p.Name))
	}
	registered, err := k.share(ctx, w, p)
	return append(notes, registered...), err
}

// share updates the other hosts, and registers a new guest. If no live host has a copy, the registration comes first: a host that
// is down then follows the record when it returns, and nobody must be told to update it.
func (k restorer) share(ctx context.Context, w activation.Owner, p plan) (newvolumes.Notes, error) {
	if !p.definesNewGuest() {
		return nil, k.spread(ctx, w.Key, p)
	}
	hasOtherCopies := len(p.Elsewhere) > 0 || k.Registry.Registered(p.UUID)
	if hasOtherCopies {
		if err := k.spread(ctx, w.Key, p); err != nil {
			return nil, err
		}
	}

	notes, err := k.newGuest(p).RegisterIfPossible(ctx, w)
	if err != nil || hasOtherCopies || k.Registry.Registered(p.UUID) {
		return notes, err
	}
	return notes, k.spread(ctx, w.Key, p)
}

// supersedeOld keeps every host from starting the guest from its previous volumes. Those that are certainly its own go with it
// when it is deleted.
func (k restorer) supersedeOld(ctx context.Context, w activation.Owner, p plan) error {
	old, err := k.acquireOld(ctx, w, p)
	if err != nil {
		return err
	}
	for _, v := range old {
		tags := []string{model.TagSuperseded}
		if slices.Contains(p.Own, v.Name()) {
			tags = append(tags, model.TagReplaced+p.UUID)
		}
		if err := k.Engine.Retag(ctx, w, v, tags, nil); err != nil {
			return err
		}
	}
	return nil
}

// restoreState writes the NVRAM and TPM state. The previous state is kept under a name with the command's key.
func (k restorer) restoreState(ctx context.Context, key string, p plan) error {
	g, err := k.readGuest(ctx, p)
	if err != nil {
		return err
	}
	for path, item := range g.state {
		if err := gueststate.Restore(k.Resolver.Root+path, item, key); err != nil {
			return err
		}
	}

	dom, err := k.defined(p)
	if err != nil || dom == nil {
		return err
	}
	restored := gueststate.Bundle{}
	for _, l := range gueststate.Locations(dom, k.Resolver) {
		if g.state[l.Path].Exists() {
			restored[l.Name] = g.state[l.Path]
		}
	}
	return k.Registry.States().Replaced(p.UUID, restored)
}

// spread gives the restored definition and state to the other hosts that define the guest.
func (k restorer) spread(ctx context.Context, key string, p plan) error {
	dom, err := k.defined(p)
	if err != nil {
		return err
	}
	if dom == nil || p.New {
		return nil
	}
	doc, err := k.Local().Document(dom.Name)
	if err != nil {
		return err
	}
	state, err := k.Local().State(dom)
	if err != nil {
		return err
	}

	scanner := &storage.Scanner{Resolver: k.Resolver}
	chains := map[string][]api.Image{}
	for _, d := range dom.Disks {
		if !d.Drive() || !p.restores(d.Target) {
			continue
		}
		for _, source := range append([]domain.Source{d.Source}, d.Backing...) {
			chains[d.Target] = append(chains[d.Target], scanner.Image(source))
		}
	}
	restored := definition.Layers{Definition: string(doc), Disks: chains, State: state, KeepState: key}
	return k.Editor().Edit(ctx, key, definition.Guest{Name: dom.Name, UUID: p.UUID}, definition.Switched(restored))
}
