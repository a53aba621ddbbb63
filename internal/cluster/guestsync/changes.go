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
	"virtlvm/internal/cluster/statesync"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
	"virtlvm/internal/libvirt/running"
	"virtlvm/internal/peer/hosts"
)

// hostChanges is what a host has that the record may lack. It is secret.
type hostChanges struct {
	ID          string                  `json:"id"` // of the registration that the bases refer to
	Definition  registration.Definition `json:"definition,omitzero"`
	Base        registration.Base       `json:"base"`
	EditDigests []string                `json:"offered,omitempty"` // digests of the host's edits since Base
	State       map[string]stateChange  `json:"state,omitempty"`   // by gueststate.Location.Name
	End         *runEnd                 `json:"end,omitempty"`     // how the guest last left the host
}

// String keeps the content out of the journal, which records the answers of other hosts.
func (c hostChanges) String() string {
	return fmt.Sprintf("definition %.8s, %d changed states", c.Definition.Digest, len(c.State))
}

// stateChange is one piece of a host's state, with its base.
type stateChange struct {
	Item gueststate.Item   `json:"item"`
	Base registration.Base `json:"base"`
	path string            // on this host; it is not sent to others
}

// changesQuery is the request of callChanges.
type changesQuery struct {
	UUID string `json:"uuid"`
	Name string `json:"name"`
}

// copyReading is this host's copy of a guest, with the note that belongs to it.
type copyReading struct {
	local localCopy
	noted note
	// entry is the known record at the same moment. Compared with an earlier one, an edit that has just been stored would
	// seem outdated.
	entry registration.Entry
	// saveErr is set if the note could not be saved. The reading is still valid, because the note is updated in memory.
	saveErr error
}

// readCopy reads this host's copy of a guest, and notes an edit or an installation that it finds. With an error, the
// reading still has the note.
func (r *Registry) readCopy(uuid, name string) (reading copyReading, readErr error) {
	// The definition is read under the mutex of the notes, so that it belongs to the bases.
	saveErr := r.notes.update(uuid, func(n *note) {
		reading.local, readErr = r.files.read(uuid, name)
		if readErr == nil && n.VG != "" {
			n.recognizeInstallation(reading.local)
			n.observeCopy(reading.local)
		}
		reading.noted = *n
		reading.entry = r.memory(uuid).entry
	})
	reading.saveErr = saveErr
	return reading, readErr
}

// changes returns the changes without any state.
func (c copyReading) changes() hostChanges {
	noted := c.noted
	return hostChanges{ID: noted.ID, Definition: c.local.definition, Base: noted.Definition, EditDigests: noted.EditDigests, End: noted.End}
}

// localChanges reads this host's copy of a guest together with the bases that apply to it. withState includes all
// state, changed or not. A failure to save the note is an error only without withState.
func (r *Registry) localChanges(uuid, name string, withState bool) (hostChanges, localCopy, error) {
	reading, readErr := r.readCopy(uuid, name)
	local := reading.local
	changes := reading.changes()
	if !withState {
		return changes, local, errors.Join(readErr, reading.saveErr)
	}

	changes.State = map[string]stateChange{}
	for _, location := range local.state {
		item, err := r.files.capture(location)
		readErr = errors.Join(readErr, err)
		changes.State[location.Name] = stateChange{Item: item, Base: reading.noted.baseOf(location, item, local), path: location.Path}
	}
	return changes, local, readErr
}

// relativeTo returns a copy of the changes with the bases that apply to a registration.
func (c hostChanges) relativeTo(guest *registration.Guest) hostChanges {
	if c.ID != guest.ID { // the bases refer to another registration, or to none
		foreign := hostChanges{ID: guest.ID, Definition: c.Definition, State: map[string]stateChange{}}
		for name, state := range c.State {
			state.Base = registration.Foreign
			foreign.State[name] = state
		}
		return foreign
	}

	// The host may not have learnt yet that its previous edit was stored.
	stored := guest.Definition
	if stored.Host == c.Definition.Host && slices.Contains(c.EditDigests, stored.Digest) {
		c.Base = registration.Base{Stored: stored.Digest, Local: stored.Digest}
	}

	c.State = maps.Clone(c.State)
	for name, state := range c.State {
		state.Base = c.baseAfterArrival(guest, name)
		c.State[name] = state
	}
	return c
}

// relationTo says how the host's definition relates to the stored one.
func (c hostChanges) relationTo(guest *registration.Guest) registration.Relation {
	return guest.Relate(c.Definition, c.relativeTo(guest).Base)
}

// relationTo says how a piece of state relates to the stored one with the given digest.
func (s stateChange) relationTo(stored string) registration.Relation {
	return s.Base.Compare(s.Item.Digest, stored)
}

// hasEdit reports whether merging would change the definitions in the record.
func (c hostChanges) hasEdit(guest *registration.Guest) bool {
	relation := c.relationTo(guest)
	return relation == registration.Edited || relation == registration.Diverged
}

// hasState reports whether mergeStopped would change the state in the record.
func (c hostChanges) hasState(guest *registration.Guest) bool {
	for name, state := range c.relativeTo(guest).State {
		if state.relationTo(guest.State[name]) == registration.Edited {
			return true
		}
	}
	return false
}

// mergeDefinition adds a host's edit to the record, unless it is no definition of this guest, or the host is overruled.
func (d *recordDraft) mergeDefinition(changes hostChanges) {
	dom, err := domain.Parse([]byte(changes.Definition.XML))
	if err != nil || dom.UUID != d.uuid {
		return
	}
	if d.volume.HasTag(model.TagOverruled + changes.Definition.Host) {
		return
	}
	d.Merge(changes.Definition, changes.relativeTo(d.Guest).Base)
}

// mergeStopped adds all changes of a host to the record of a guest that is not running.
func (d *recordDraft) mergeStopped(changes hostChanges) {
	d.mergeDefinition(changes)

	changes = changes.relativeTo(d.Guest)
	for name, state := range changes.State {
		if state.relationTo(d.State[name]) != registration.Edited {
			continue
		}
		d.SetItem(d.sections, name, state.Item)
		if name == gueststate.NVRAM && d.Run.IsShutOff() { // not written by a run
			d.AdoptFirmware(changes.Definition)
		}
	}

	if changes.End.stops(d.Run) {
		d.Run.Close(changes.End.Reason)
	}
}

// takeState stores the state of the host that runs the guest, which is the newest whatever the record has.
func (d *recordDraft) takeState(changes hostChanges) {
	for name, state := range changes.State {
		if state.Item.Exists() && state.Item.Digest != d.State[name] {
			d.SetItem(d.sections, name, state.Item)
		}
	}
}

// answerChanges returns this host's changes to a guest. It omits state that is unchanged here, and all state unless the
// guest's QEMU is gone.
func (r *Registry) answerChanges(_ context.Context, _ string, query changesQuery) (hostChanges, error) {
	if err := statesync.CheckUUID(query.UUID); err != nil {
		return hostChanges{}, err
	}
	_, listed := r.engine.Catalog.CachedRecord(query.UUID)
	if !listed && !r.notes.has(query.UUID) {
		return hostChanges{}, nil // other guests' definitions and state do not leave this host
	}

	withState := r.liveness(query.UUID) == running.Gone
	changes, _, err := r.localChanges(query.UUID, query.Name, withState)
	if err != nil {
		return hostChanges{}, undetermined("%v", err)
	}
	maps.DeleteFunc(changes.State, func(_ string, s stateChange) bool { return s.Item.Digest == s.Base.Local })
	return changes, nil
}

// pullChanges asks other hosts for their changes.
func pullChanges(
	ctx context.Context, remote *executor.Remote, query changesQuery, others []string, timeout time.Duration,
) (hosts.Answers[hostChanges], hosts.Missing) {
	group := hosts.Group{Names: others, Timeout: timeout}
	answers, missing := hosts.Ask(ctx, group, remote.Branching("changes of"), callChanges, nil, query)
	for i, answer := range answers {
		answers[i].Value.Definition.Host = answer.Host
	}
	return answers, missing
}
