package guestsync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/libvirt/domain/derive"
	"virtlvm/internal/libvirt/gueststate"
)

// installDefinition replaces this host's definition by the stored one, if that loses nothing. It must be called
// without the guest's turn.
func (r *Registry) installDefinition(ctx context.Context, e registration.Entry) error {
	c, local, err := r.localChanges(e.UUID, e.Name, false)
	if err != nil {
		return err
	}
	stored := e.Guest.Definition
	switch e.Guest.Relate(c.Definition, c.relativeTo(e.Guest).Base) {
	case registration.Current, registration.Edited, registration.Diverged:
		return nil
	case registration.Unrelated:
		if err := r.keepCopy(e.Name, c.Definition); err != nil {
			return err
		}
		what := "replaces a different one"
		if !e.Guest.CanTake(c.Definition) {
			what = "cannot be renamed while the guest is running or saved, so it replaces the one named " + local.domain.Name
		}
		r.engine.Health.Event(api.EventGuest, e.Name, fmt.Sprintf("the registered definition of %s %s, which is kept in %s", e.Name, what, r.copyPath(e.Name, c.Definition)))
	case registration.Outdated:
		if local.domain != nil {
			if err := r.keepEarlier(e.UUID, c.Definition); err != nil {
				return err
			}
		}
	}
	if other, err := r.files.readFile(e.Name); err == nil && other.domain.UUID != e.UUID {
		return inUse("another guest (UUID %s) has its name on %s; rename one of them with 'virsh domrename', undefine the other, or unregister this one on another host", other.domain.UUID, r.engine.Host)
	}
	if local.domain != nil && local.domain.Name != e.Name {
		return r.installRenamed(ctx, e, local)
	}
	var before registration.Base
	err = r.noteAgreement(e.UUID, hostChanges{}, func(n *note) {
		n.Created = n.Created || local.domain == nil && n.Definition == registration.Base{}
		n.Offered = nil
		before, n.Definition.Local, n.Installing = n.Definition, c.Definition.Digest, stored.Digest
	})
	if err != nil {
		return err
	}
	if err = r.define(ctx, []byte(stored.XML)); api.KindOf(err) == api.KindUnknown {
		return err // it may still take effect
	}
	failed := err
	return errors.Join(failed, r.notes.update(e.UUID, func(n *note) {
		now, err := r.files.read(e.UUID, e.Name)
		switch {
		case n.Installing != stored.Digest:
		case failed != nil:
			n.Definition, n.Installing = before, ""
		case err == nil:
			n.agreeOnDefinition(stored.Digest, now.definition)
			r.engine.Log.Info("installed the newest definition of a registered guest", "guest", e.Name)
		}
	}))
}

// define finishes a definition, because an earlier release may have stored one that libvirt refuses.
func (r *Registry) define(ctx context.Context, doc []byte) (err error) {
	if r.Finish != nil {
		if doc, err = r.Finish(ctx, doc); err != nil {
			return err
		}
	}
	return r.Libvirt.Define(ctx, string(doc))
}

// installRenamed installs a stored definition that has another name. libvirt cannot rename a guest by defining it.
func (r *Registry) installRenamed(ctx context.Context, e registration.Entry, former localCopy) error {
	if err := r.noteAgreement(e.UUID, hostChanges{}, func(n *note) { n.Renaming = e.Name }); err != nil {
		return err
	}
	if err := r.Libvirt.Rename(ctx, e.UUID, e.Name); err != nil {
		return fmt.Errorf("cannot rename it from %s: %w", former.domain.Name, err)
	}
	if now, err := r.files.read(e.UUID, e.Name); err != nil || now.domain == nil || now.domain.Name != e.Name {
		return cmp.Or(err, errLater)
	}
	if err := r.installDefinition(ctx, e); err != nil {
		return err
	}
	// A new guest with the former name must not inherit the state at the former paths.
	now, err := r.files.read(e.UUID, e.Name)
	if err != nil {
		return err
	}
	files := map[string]string{}
	for _, l := range former.state {
		if !slices.ContainsFunc(now.state, func(o gueststate.Location) bool { return o.Path == l.Path }) {
			files[l.Path] = r.notes.get(e.UUID).Files[l.Path]
		}
	}
	err = r.removeState(e.UUID, files)
	for path := range files {
		err = errors.Join(err, r.moveKeptCopies(e.UUID, path, derive.RenamedNVRAM(path, former.domain.Name, e.Name)))
	}
	return err
}
