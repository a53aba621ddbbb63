package guestsync

import (
	"slices"

	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/libvirt/gueststate"
)

// observeCopy tells an edit from a definition that was restored from a backup, and remembers what that requires.
func (n *note) observeCopy(local localCopy) {
	const maxEdits = 8

	if n.Files == nil { // an earlier release did not note the paths
		for _, location := range local.state {
			if base, agreed := n.State[location.Name]; agreed {
				n.agreeOn(location.Name, location.Path, base)
			}
		}
	}
	if local.domain == nil || n.Definition == (registration.Base{}) {
		return
	}

	// A restored file has an old modification time but a new ctime. If both are old, the clock was set back.
	definition := local.definition
	restored := definition.Time.Before(n.Modified) && !local.changed.Before(n.Modified)

	switch {
	case definition.Digest == n.Definition.Local:
		n.Modified = definition.Time
	case restored:
		n.Definition = registration.Base{}
		n.EditDigests = nil
		n.State = nil
		n.Files = nil
	case !slices.Contains(n.EditDigests, definition.Digest): // a new edit
		latest := n.EditDigests[max(0, len(n.EditDigests)-maxEdits):]
		n.EditDigests = append(latest, definition.Digest)
	}
}

// baseOf returns the base of the state at a location. A file at a path that the guest has not used here is a leftover,
// possibly of another guest, unless an edit on this host has chosen that path.
func (n note) baseOf(location gueststate.Location, item gueststate.Item, local localCopy) registration.Base {
	base := n.State[location.Name]
	if !item.Exists() || item.Digest == base.Local {
		return base
	}

	agreed, pathWasUsed := n.Files[location.Path]
	if item.Digest == agreed { // the guest has returned to a path at which it has left older state
		return registration.Superseded(agreed)
	}
	chosenByEdit := slices.Contains(n.EditDigests, local.definition.Digest)
	if !pathWasUsed && !chosenByEdit {
		return registration.Foreign
	}
	return base
}

// agreeOn notes the base of a piece of state, and the path at which this host keeps it.
func (n *note) agreeOn(name, path string, base registration.Base) {
	if n.Files == nil {
		n.Files = map[string]string{}
	}
	n.State[name] = base
	n.Files[path] = base.Local
}

// agreeOnDefinition notes that this host's file corresponds to the stored definition with the given digest.
func (n *note) agreeOnDefinition(stored string, local registration.Definition) {
	n.Definition = registration.Base{Stored: stored, Local: local.Digest}
	n.Installing = ""
	n.Modified = local.Time
	n.EditDigests = n.EditDigests[slices.Index(n.EditDigests, local.Digest)+1:] // later edits remain
}

// recognizeInstallation recognizes the result of an installation or a rename, so that it is not taken for an edit.
// libvirt may have reformatted the definition, so any change counts as that result.
func (n *note) recognizeInstallation(local localCopy) {
	if local.domain == nil {
		return
	}

	if local.domain.Name == n.Renaming {
		n.Definition = registration.Superseded(local.definition.Digest)
		n.Renaming = ""
		n.Installing = ""
		n.EditDigests = nil
	}
	if n.Installing != "" && local.definition.Digest != n.Definition.Local {
		n.agreeOnDefinition(n.Installing, local.definition)
	}
}

// noteAgreement notes which parts of this host's copy the known record contains. more, which may be nil, makes further
// changes in the same update of the note.
func (r *Registry) noteAgreement(uuid string, changes hostChanges, more func(*note)) error {
	entry := r.memory(uuid).entry
	if entry.Guest == nil { // unregistered meanwhile
		return nil
	}

	return r.notes.update(uuid, func(n *note) {
		n.referTo(entry)
		if stored := entry.Guest.Definition.Digest; changes.Definition.Digest == stored {
			n.agreeOnDefinition(stored, changes.Definition)
		}
		for name, state := range changes.State {
			if stored := entry.Guest.State[name]; state.Item.Digest == stored {
				n.agreeOn(name, state.path, registration.Base{Stored: stored, Local: stored})
			}
		}
		if more != nil {
			more(n)
		}
	})
}

// changeNote changes the note of a guest after making it refer to the known record. It ignores an unregistered guest.
func (r *Registry) changeNote(uuid string, change func(*note)) error {
	return r.noteAgreement(uuid, hostChanges{}, change)
}
