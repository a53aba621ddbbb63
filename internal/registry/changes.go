package registry

import (
	"context"
	"errors"
	"fmt"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/domain"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/guests"
	"virtlvm/internal/gueststate"
	"virtlvm/internal/registration"
)

// changes is what a host has that the record may lack. It is secret.
type changes struct {
	ID         string                  `json:"id"` // of the registration that the bases refer to
	Definition registration.Definition `json:"definition,omitzero"`
	Base       registration.Base       `json:"base"`
	State      map[string]stateChange  `json:"state,omitempty"`
	End        *end                    `json:"end,omitempty"`
}

// String keeps the content out of the journal, which records the answers of other hosts.
func (c changes) String() string {
	return fmt.Sprintf("definition %.8s, %d changed states", c.Definition.Digest, len(c.State))
}

type stateChange struct {
	Item gueststate.Item   `json:"item"`
	Base registration.Base `json:"base"`
}

type changesQuery struct {
	UUID string `json:"uuid"`
	Name string `json:"name"`
}

// localChanges reads this host's copy of a guest together with the bases that apply to it. withState includes all
// state, changed or not.
func (r *Registry) localChanges(uuid, name string, withState bool) (c changes, local copyOf, err error) {
	unsaved := r.notes.update(uuid, func(n *note) {
		if local, err = r.files.read(uuid, name); err == nil {
			n.installed(local)
		}
		c = changes{ID: n.ID, Definition: local.definition, Base: n.Definition, End: n.End, State: map[string]stateChange{}}
		for _, l := range local.state {
			c.State[l.Name] = stateChange{Base: n.State[l.Name]}
		}
	})
	if !withState {
		c.State = nil
		return c, local, errors.Join(err, unsaved)
	}
	for _, l := range local.state {
		item, failed := r.files.capture(l)
		c.State[l.Name], err = stateChange{item, c.State[l.Name].Base}, errors.Join(err, failed)
	}
	return c, local, err
}

// installed recognizes the result of an installation, which libvirt may have reformatted.
func (n *note) installed(local copyOf) {
	if n.Installing != "" && local.domain != nil && local.definition.Digest != n.Definition.Local {
		n.Definition, n.Installing = registration.Base{Stored: n.Installing, Local: local.definition.Digest}, ""
	}
}

// of returns the changes with the bases that apply to a registration.
func (c changes) of(g *registration.Guest) changes {
	if c.ID == g.ID {
		return c
	}
	other := changes{ID: g.ID, Definition: c.Definition, State: map[string]stateChange{}}
	for name, s := range c.State {
		other.State[name] = stateChange{Item: s.Item}
	}
	return other
}

// hasEdit reports whether merging would change the definitions in the record.
func (c changes) hasEdit(g *registration.Guest) bool {
	relation := g.Relate(c.Definition, c.of(g).Base)
	return relation == registration.Edited || relation == registration.Diverged
}

// hasState reports whether merging would change the state in the record.
func (c changes) hasState(g *registration.Guest) bool {
	for name, s := range c.of(g).State {
		if s.Base.Compare(s.Item.Digest, g.State[name]) == registration.Edited {
			return true
		}
	}
	return false
}

// mergeDefinition adds a host's edit to the record.
func (d *draft) mergeDefinition(c changes) {
	if dom, err := domain.Parse([]byte(c.Definition.XML)); err == nil && dom.UUID == d.uuid {
		d.Merge(c.Definition, c.of(d.Guest).Base)
	}
}

// mergeStopped adds all changes of a host to the record of a guest that is not running.
func (d *draft) mergeStopped(c changes) {
	d.mergeDefinition(c)
	c = c.of(d.Guest)
	for name, s := range c.State {
		if s.Base.Compare(s.Item.Digest, d.State[name]) == registration.Edited {
			d.SetItem(d.sections, name, s.Item)
		}
	}
	if c.End.stops(d.Run) {
		d.Run.Close(c.End.Reason)
	}
}

// takeState stores the state of the host that runs the guest, which is the newest whatever the record has.
func (d *draft) takeState(c changes) {
	for name, s := range c.State {
		if s.Item.Exists() && s.Item.Digest != d.State[name] {
			d.SetItem(d.sections, name, s.Item)
		}
	}
}

// answerChanges answers api.RoutePeerRegistryChanges. State that is unchanged here is omitted.
func (r *Registry) answerChanges(_ context.Context, _ string, q changesQuery) (changes, error) {
	if err := checkUUID(q.UUID); err != nil {
		return changes{}, err
	}
	if _, registered := r.e.Catalog.CachedRecord(q.UUID); !registered && r.notes.get(q.UUID).VG == "" {
		return changes{}, nil // other guests' definitions and state do not leave this host
	}
	c, _, err := r.localChanges(q.UUID, q.Name, r.liveness(q.UUID) == guests.Gone)
	for name, s := range c.State {
		if s.Item.Digest == s.Base.Local {
			delete(c.State, name)
		}
	}
	if err != nil {
		return changes{}, undetermined("%v", err)
	}
	return c, nil
}

// reply is a host's answer to the request for its changes.
type reply struct {
	changes
	host string
	err  error // of kind not found if the host's release predates registration
}

// pull asks the other live hosts for their changes.
func (r *Registry) pull(ctx context.Context, uuid, name string, hosts []string, timeout time.Duration) []reply {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return env.Map(hosts, func(host string) reply {
		answer := reply{host: host}
		answer.err = r.e.Remote.Call(r.e.Branch(ctx, "changes of "+host), host, api.RoutePeerRegistryChanges, changesQuery{uuid, name}, &answer.changes)
		answer.Definition.Host = host
		return answer
	})
}

func (r *Registry) liveness(uuid string) guests.Liveness {
	snap, err := r.Guests.Observe()
	if err != nil {
		return guests.Unknown
	}
	return snap.Liveness(uuid, "")
}

// agree notes which parts of this host's copy the known record contains.
func (r *Registry) agree(uuid string, c changes, more func(*note)) error {
	e := r.memory(uuid).entry
	if e.Guest == nil { // unregistered meanwhile
		return nil
	}
	return r.notes.update(uuid, func(n *note) {
		n.about(e)
		if stored := e.Guest.Definition.Digest; c.Definition.Digest == stored {
			n.Definition, n.Installing = registration.Base{Stored: stored, Local: stored}, ""
		}
		for name, s := range c.State {
			if stored := e.Guest.State[name]; s.Item.Digest == stored {
				n.State[name] = registration.Base{Stored: stored, Local: stored}
			}
		}
		if more != nil {
			more(n)
		}
	})
}
