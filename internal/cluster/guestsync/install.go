package guestsync

import (
	"context"
	"errors"
	"fmt"
	"maps"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/definition"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/libvirt/domain/domainedit"
)

// The installation of a stored definition on this host.
//
// Reconciliations of a guest can overlap, but an installation takes the turn of the definition before it reads the known record.
// Otherwise libvirt could receive an older definition after a newer one, and the result would count as an edit.
//
// Steps:
//  1. Keep a copy of the definition that is about to be replaced.
//  2. If the stored definition has another name, note that name as Renaming and the paths of the state as Vacated, and
//     have libvirt rename the guest. Then begin again, and finally remove the state at those of the paths that no guest uses.
//  3. Note the digest of the stored definition as Installing, and that of this host's file as its base.
//  4. Have libvirt define the guest.
//  5. Note that the new file, which libvirt may have reformatted, corresponds to the stored definition. If libvirt has
//     refused it, undo step 3 instead.
//
// Commit point: libvirt's replacement of the file, in step 4.
//
// After a crash: before the commit point, this host's copy is still outdated, and its reconciliation begins again. After
// it, the next reading of the copy (note.recognizeInstallation) finds Installing and a changed file, and makes up for
// step 5, so that the file is not taken for an edit. Renaming does the same for step 2. Vacated stays in the note until an
// installation has removed that state. A new guest that has taken such a path meanwhile keeps the file.

// installDefinition replaces this host's definition by the stored one, if that loses nothing. It must be called
// without the guest's turn.
func (r *Registry) installDefinition(ctx context.Context, uuid string) error {
	err := r.Local.Change(ctx, uuid, func(turn *definition.Turn) error { return r.replaceDefinition(ctx, turn, uuid) })
	if errors.Is(err, definition.ErrChanged) { // by virsh, so it is an edit
		return errLater
	}
	if err != nil {
		return err
	}
	entry := r.memory(uuid).entry
	if entry.Guest == nil { // unregistered meanwhile
		return nil
	}

	// What an interrupted rename has left must not keep the guest from starting, so a failure is not returned.
	err = r.Local.Change(ctx, uuid, func(*definition.Turn) error { return r.removeFormerState(entry) })
	if err != nil {
		r.engine.Log.Warn("cannot remove the state that a renamed guest has left; will retry", "guest", entry.Name, "err", err)
		r.retryAfter(entry.UUID, failurePause)
	}
	return nil
}

// replaceDefinition is installDefinition without the completion of an earlier rename.
func (r *Registry) replaceDefinition(ctx context.Context, turn *definition.Turn, uuid string) error {
	reading, readErr := r.readCopy(uuid, r.memory(uuid).entry.Name)
	entry, local := reading.entry, reading.local
	if entry.Guest == nil { // unregistered meanwhile
		return nil
	}
	if err := errors.Join(readErr, reading.saveErr); err != nil {
		return err
	}

	switch reading.changes().relationTo(entry.Guest) {
	case registration.Current, registration.Edited, registration.Diverged:
		return nil
	case registration.Unrelated:
		if err := r.keepUnrelated(entry, local); err != nil {
			return err
		}
	case registration.Outdated:
		if local.domain != nil {
			if err := r.keepEarlier(entry.UUID, local.definition); err != nil {
				return err
			}
		}
	}

	if other, err := r.files.readFile(entry.Name); err == nil && other.domain.UUID != entry.UUID {
		return inUse("another guest (UUID %s) has its name on %s; rename one of them with 'virsh domrename', "+
			"undefine the other, or unregister this one on another host", other.domain.UUID, r.engine.Host)
	}
	if local.domain != nil && local.domain.Name != entry.Name {
		return r.installRenamed(ctx, turn, entry, local)
	}
	return r.defineStored(ctx, turn, entry, local)
}

// updateDefinition removes an outdated managed-save image and, even if that fails, installs the stored definition. It must
// be called without the guest's turn.
func (r *Registry) updateDefinition(ctx context.Context, entry registration.Entry) error {
	imageErr := r.dropOutdatedImage(ctx, entry)
	definitionErr := r.installDefinition(ctx, entry.UUID)
	return errors.Join(imageErr, definitionErr)
}

// keepUnrelated keeps a definition that the stored one is about to replace although it does not descend from it, and says so.
func (r *Registry) keepUnrelated(entry registration.Entry, local localCopy) error {
	if err := r.keepCopy(entry.Name, local.definition); err != nil {
		return err
	}

	what := "replaces a different one"
	if !entry.Guest.CanTake(local.definition) {
		what = "cannot be renamed while the guest is running or saved, so it replaces the one named " + local.domain.Name
	}
	path := r.copyPath(entry.Name, local.definition)
	text := fmt.Sprintf("the registered definition of %s %s, which is kept in %s", entry.Name, what, path)
	r.engine.Health.Event(api.EventGuest, entry.Name, text)
	return nil
}

// defineStored gives libvirt the stored definition in place of this host's, which has the same name or is missing.
func (r *Registry) defineStored(ctx context.Context, turn *definition.Turn, entry registration.Entry, local localCopy) error {
	stored := entry.Guest.Definition
	finished, err := r.Finish(ctx, []byte(stored.XML))
	if err != nil {
		return err
	}

	var previousBase registration.Base
	err = r.changeNote(entry.UUID, func(n *note) {
		if local.domain == nil && n.Definition == (registration.Base{}) {
			n.Created = true
		}
		previousBase = n.Definition
		n.Definition.Local = local.definition.Digest
		n.Installing = stored.Digest
		n.EditDigests = nil
	})
	if err != nil {
		return err
	}

	defineErr := turn.Replace(ctx, entry.Name, []byte(local.definition.XML), finished)
	if api.KindOf(defineErr) == api.KindUnknown {
		return defineErr // it may still take effect
	}

	noteErr := r.notes.update(entry.UUID, func(n *note) {
		installed, readErr := r.files.read(entry.UUID, entry.Name)
		if n.Installing != stored.Digest { // the result has been recognized, or another installation has begun
			return
		}
		if defineErr != nil {
			n.Definition = previousBase
			n.Installing = ""
			return
		}
		if readErr != nil { // the next reading recognizes the result
			return
		}
		n.agreeOnDefinition(stored.Digest, installed.definition)
		r.engine.Log.Info("installed the newest definition of a registered guest", "guest", entry.Name)
	})
	return errors.Join(defineErr, noteErr)
}

// installRenamed installs a stored definition that has another name. libvirt cannot rename a guest by defining it.
func (r *Registry) installRenamed(ctx context.Context, turn *definition.Turn, entry registration.Entry, former localCopy) error {
	err := r.changeNote(entry.UUID, func(n *note) {
		n.Renaming = entry.Name
		vacated := map[string]string{}
		for _, location := range former.state {
			vacated[location.Path] = former.domain.Name
		}
		maps.Copy(vacated, n.Vacated) // a file is named after the earliest name
		n.Vacated = vacated
	})
	if err != nil {
		return err
	}
	if err := turn.Rename(ctx, entry.Name); err != nil {
		return fmt.Errorf("cannot rename it from %s: %w", former.domain.Name, err)
	}

	renamed, err := r.files.read(entry.UUID, entry.Name)
	if err != nil {
		return err
	}
	if renamed.domain == nil || renamed.domain.Name != entry.Name {
		return errLater
	}

	if err := r.replaceDefinition(ctx, turn, entry.UUID); err != nil {
		return err
	}
	return r.removeFormerState(entry)
}

// removeFormerState removes the state at the paths that a renamed guest no longer uses. A new guest with the former name
// must not inherit it. It does nothing until this host has the stored definition.
func (r *Registry) removeFormerState(entry registration.Entry) error {
	noted := r.notes.get(entry.UUID)
	if len(noted.Vacated) == 0 {
		return nil
	}
	reading, err := r.readCopy(entry.UUID, entry.Name)
	if err != nil {
		return err
	}
	isCurrent := reading.changes().relationTo(entry.Guest) == registration.Current
	if !isCurrent || reading.noted.Renaming != "" { // the guest may yet leave a path, or return to one
		return nil
	}
	defined, err := r.Defined()
	if err != nil {
		return err
	}

	unused := map[string]string{} // the last agreed digest, by path
	for path := range noted.Vacated {
		if !r.isPathUsed(path, defined) {
			unused[path] = noted.Files[path]
		}
	}
	errs := []error{r.removeState(entry.UUID, unused)}
	for path := range unused {
		newPath := domainedit.RenamedNVRAM(path, noted.Vacated[path], entry.Name)
		errs = append(errs, r.moveKeptCopies(entry.UUID, path, newPath))
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}

	return r.notes.update(entry.UUID, func(n *note) {
		if maps.Equal(n.Vacated, noted.Vacated) { // no other rename has begun
			n.Vacated = nil
		}
	})
}
