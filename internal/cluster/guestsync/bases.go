package guestsync

import (
	"slices"

	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/libvirt/gueststate"
)

// observeCopy tells an edit from a definition that was restored from a backup, and remembers what that requires.
func (n *note) observeCopy(local localCopy) {
	const maxOffered = 8
	if n.Files == nil { // an earlier release did not note the paths
		for _, l := range local.state {
			if base, agreed := n.State[l.Name]; agreed {
				n.agreeOn(l.Name, l.Path, base)
			}
		}
	}
	switch d := local.definition; {
	case local.domain == nil, n.Definition == registration.Base{}:
	case d.Digest == n.Definition.Local:
		n.Modified = d.Time
	case d.Time.Before(n.Modified) && !local.changed.Before(n.Modified): // an old file, rather than a clock that was set back
		n.Definition, n.Offered, n.State, n.Files = registration.Base{}, nil, nil, nil
	case !slices.Contains(n.Offered, d.Digest):
		n.Offered = append(n.Offered[max(0, len(n.Offered)-maxOffered):], d.Digest)
	}
}

// baseOf returns the base of the state at a location. A file at a path that the guest has not used here is a leftover,
// possibly of another guest, unless an edit on this host has chosen that path.
func (n note) baseOf(l gueststate.Location, item gueststate.Item, local localCopy) registration.Base {
	base := n.State[l.Name]
	switch agreed, used := n.Files[l.Path]; {
	case !item.Exists(), item.Digest == base.Local:
	case item.Digest == agreed:
		return registration.Superseded(agreed)
	case !used && !slices.Contains(n.Offered, local.definition.Digest):
		return registration.Foreign
	}
	return base
}

func (n *note) agreeOn(name, path string, base registration.Base) {
	if n.Files == nil {
		n.Files = map[string]string{}
	}
	n.State[name], n.Files[path] = base, base.Local
}

// agreeOnDefinition notes that this host's file d corresponds to a stored definition.
func (n *note) agreeOnDefinition(stored string, d registration.Definition) {
	n.Definition, n.Installing, n.Modified = registration.Base{Stored: stored, Local: d.Digest}, "", d.Time
	n.Offered = n.Offered[slices.Index(n.Offered, d.Digest)+1:]
}

// recognizeInstallation recognizes the result of an installation, which libvirt may have reformatted.
func (n *note) recognizeInstallation(local localCopy) {
	if local.domain != nil && local.domain.Name == n.Renaming {
		n.Definition, n.Renaming, n.Installing, n.Offered = registration.Superseded(local.definition.Digest), "", "", nil
	}
	if n.Installing != "" && local.domain != nil && local.definition.Digest != n.Definition.Local {
		n.agreeOnDefinition(n.Installing, local.definition)
	}
}

// noteAgreement notes which parts of this host's copy the known record contains.
func (r *Registry) noteAgreement(uuid string, c hostChanges, more func(*note)) error {
	e := r.memory(uuid).entry
	if e.Guest == nil { // unregistered meanwhile
		return nil
	}
	return r.notes.update(uuid, func(n *note) {
		n.referTo(e)
		if stored := e.Guest.Definition.Digest; c.Definition.Digest == stored {
			n.agreeOnDefinition(stored, c.Definition)
		}
		for name, s := range c.State {
			if stored := e.Guest.State[name]; s.Item.Digest == stored {
				n.agreeOn(name, s.path, registration.Base{Stored: stored, Local: stored})
			}
		}
		if more != nil {
			more(n)
		}
	})
}
