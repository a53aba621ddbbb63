package guestsync

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
	"virtlvm/internal/libvirt/running"
)

// hostChanges is what a host has that the record may lack. It is secret.
type hostChanges struct {
	ID         string                  `json:"id"` // of the registration that the bases refer to
	Definition registration.Definition `json:"definition,omitzero"`
	Base       registration.Base       `json:"base"`
	Offered    []string                `json:"offered,omitempty"` // see note
	State      map[string]stateChange  `json:"state,omitempty"`
	End        *runEnd                 `json:"end,omitempty"`
}

// String keeps the content out of the journal, which records the answers of other hosts.
func (c hostChanges) String() string {
	return fmt.Sprintf("definition %.8s, %d changed states", c.Definition.Digest, len(c.State))
}

type stateChange struct {
	Item gueststate.Item   `json:"item"`
	Base registration.Base `json:"base"`
	path string
}

type changesQuery struct {
	UUID string `json:"uuid"`
	Name string `json:"name"`
}

// localChanges reads this host's copy of a guest together with the bases that apply to it. withState includes all
// state, changed or not.
func (r *Registry) localChanges(uuid, name string, withState bool) (c hostChanges, local localCopy, err error) {
	var known note
	unsaved := r.notes.update(uuid, func(n *note) {
		if local, err = r.files.read(uuid, name); err == nil && n.VG != "" {
			n.recognizeInstallation(local)
			n.observeCopy(local)
		}
		known = *n
	})
	c = hostChanges{ID: known.ID, Definition: local.definition, Base: known.Definition, Offered: known.Offered, End: known.End}
	if !withState {
		return c, local, errors.Join(err, unsaved)
	}
	c.State = map[string]stateChange{}
	for _, l := range local.state {
		item, failed := r.files.capture(l)
		c.State[l.Name], err = stateChange{item, known.baseOf(l, item, local), l.Path}, errors.Join(err, failed)
	}
	return c, local, err
}

// relativeTo returns the changes with the bases that apply to a registration.
func (c hostChanges) relativeTo(g *registration.Guest) hostChanges {
	if c.ID == g.ID {
		// The host may not have learnt yet that its previous edit was stored.
		if stored := g.Definition.Digest; g.Definition.Host == c.Definition.Host && slices.Contains(c.Offered, stored) {
			c.Base = registration.Base{Stored: stored, Local: stored}
		}
		c.State = maps.Clone(c.State)
		for name, s := range c.State {
			c.State[name] = stateChange{s.Item, c.baseAfterArrival(g, name), s.path}
		}
		return c
	}
	other := hostChanges{ID: g.ID, Definition: c.Definition, State: map[string]stateChange{}}
	for name, s := range c.State {
		other.State[name] = stateChange{s.Item, registration.Foreign, s.path}
	}
	return other
}

// hasEdit reports whether merging would change the definitions in the record.
func (c hostChanges) hasEdit(g *registration.Guest) bool {
	relation := g.Relate(c.Definition, c.relativeTo(g).Base)
	return relation == registration.Edited || relation == registration.Diverged
}

// hasState reports whether merging would change the state in the record.
func (c hostChanges) hasState(g *registration.Guest) bool {
	for name, s := range c.relativeTo(g).State {
		if s.Base.Compare(s.Item.Digest, g.State[name]) == registration.Edited {
			return true
		}
	}
	return false
}

// mergeDefinition adds a host's edit to the record.
func (d *recordDraft) mergeDefinition(c hostChanges) {
	if dom, err := domain.Parse([]byte(c.Definition.XML)); err == nil && dom.UUID == d.uuid && !d.volume.HasTag(model.TagOverruled+c.Definition.Host) {
		d.Merge(c.Definition, c.relativeTo(d.Guest).Base)
	}
}

// mergeStopped adds all changes of a host to the record of a guest that is not running.
func (d *recordDraft) mergeStopped(c hostChanges) {
	d.mergeDefinition(c)
	c = c.relativeTo(d.Guest)
	for name, s := range c.State {
		if s.Base.Compare(s.Item.Digest, d.State[name]) == registration.Edited {
			d.SetItem(d.sections, name, s.Item)
			if name == gueststate.NVRAM && !d.Run.Open && d.Run.SavedOn() == "" { // not written by a run
				d.AdoptFirmware(c.Definition)
			}
		}
	}
	if c.End.stops(d.Run) {
		d.Run.Close(c.End.Reason)
	}
}

// takeState stores the state of the host that runs the guest, which is the newest whatever the record has.
func (d *recordDraft) takeState(c hostChanges) {
	for name, s := range c.State {
		if s.Item.Exists() && s.Item.Digest != d.State[name] {
			d.SetItem(d.sections, name, s.Item)
		}
	}
}

// answerChanges answers callChanges. State that is unchanged here is omitted.
func (r *Registry) answerChanges(_ context.Context, _ string, q changesQuery) (hostChanges, error) {
	if err := checkUUID(q.UUID); err != nil {
		return hostChanges{}, err
	}
	if _, registered := r.engine.Catalog.CachedRecord(q.UUID); !registered && r.notes.get(q.UUID).VG == "" {
		return hostChanges{}, nil // other guests' definitions and state do not leave this host
	}
	c, _, err := r.localChanges(q.UUID, q.Name, r.liveness(q.UUID) == running.Gone)
	for name, s := range c.State {
		if s.Item.Digest == s.Base.Local {
			delete(c.State, name)
		}
	}
	if err != nil {
		return hostChanges{}, undetermined("%v", err)
	}
	return c, nil
}

// reply is a host's answer to the request for its changes.
type reply struct {
	hostChanges
	host string
	err  error // of kind not found if the host's release predates registration
}

// pullChanges asks the other live hosts for their changes.
func (r *Registry) pullChanges(ctx context.Context, uuid, name string, hosts []string, timeout time.Duration) []reply {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return env.Map(hosts, func(host string) reply {
		answer := reply{host: host}
		answer.hostChanges, answer.err = callChanges.Do(r.engine.Branch(ctx, "changes of "+host), r.engine.Remote, host, changesQuery{uuid, name})
		answer.Definition.Host = host
		return answer
	})
}
