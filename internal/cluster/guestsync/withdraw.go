package guestsync

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"virtlvm/internal/base/alarm"
	"virtlvm/internal/cluster/definition"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/libvirt/gueststate"
	"virtlvm/internal/peer/hosts"
)

// When a registration disappears, the guest's note moves to the former notes. A host removes its copy only when it
// learns that another host has kept the newest one. If the record was merely removed, every host keeps what it has.

// Values of note.Ending. Of two, the greater string prevails: endingKept over endingAbandoned, and both over endingUnknown.
const (
	endingUnknown   = ""
	endingKept      = "kept"      // one host has the newest copy, so the others withdraw theirs
	endingAbandoned = "abandoned" // the record was lost, so every host keeps its copy
)

// endingQuery is the request of callEnding, which is answered with note.Ending.
type endingQuery struct {
	UUID string `json:"uuid"`
	ID   string `json:"id"`
}

// forget drops what this host knows about a guest that is no longer registered. Its note becomes the former one.
// A listing or a read of the record that has already begun does not bring the guest back.
func (r *Registry) forget(uuid string) {
	r.withGuest(uuid, func(g *guestMemory) {
		g.forgotten = r.forgets.Add(1)
		g.entry = registration.Entry{UUID: uuid}
		g.segments = nil
	})
	r.Changed.Set()

	// The former note is written under the mutex of the notes, and before the note is dropped.
	err := r.notes.update(uuid, func(n *note) {
		if n.VG != "" {
			r.logFailure(uuid, r.saveAsFormer(uuid, *n))
		}
		*n = note{}
	})
	r.logFailure(uuid, err)
	r.engine.Health.Set(topicGuest+uuid, nil)
}

// saveAsFormer makes a note the former one, unless there is one about the same registration.
func (r *Registry) saveAsFormer(uuid string, noted note) error {
	return r.former.update(uuid, func(former *note) {
		if former.ID != noted.ID || former.VG == "" {
			*former = noted
		}
	})
}

// noteEnding records that this host keeps its copy of a guest whose registration is ending, and what it tells other hosts.
func (r *Registry) noteEnding(uuid, ending string) error {
	noted := r.notes.get(uuid)
	if noted.VG == "" {
		return nil
	}
	return r.former.update(uuid, func(former *note) { *former = note{ID: noted.ID, VG: noted.VG, Ending: ending} })
}

// claimCopy exempts the copy of a formerly registered guest from withdrawal, as when the guest is started on this host.
func (r *Registry) claimCopy(uuid string) error {
	return r.former.update(uuid, func(former *note) {
		former.Created = false
		former.Files = nil
	})
}

// answerEnding returns how a registration has ended, as far as this host knows.
func (r *Registry) answerEnding(_ context.Context, _ string, query endingQuery) (string, error) {
	if former := r.former.get(query.UUID); former.ID == query.ID {
		return former.Ending, nil
	}
	return endingUnknown, nil
}

// askEnding asks the live hosts how a registration has ended.
func (r *Registry) askEnding(ctx context.Context, uuid, id string) string {
	group := hosts.Others(ctx, r.engine.Cluster, r.engine.Host).Within(5 * time.Second)
	endings, missing := hosts.Ask(ctx, group, r.engine.Remote.Branching("asks"), callEnding, nil, endingQuery{UUID: uuid, ID: id})
	missing.Log(ctx, "ask a host how a registration has ended") // the next scan asks again
	if len(endings) == 0 {
		return endingUnknown
	}
	return slices.Max(endings.Values())
}

// applyEndings catches up with registrations that have ended without this host being told.
func (r *Registry) applyEndings(ctx context.Context) {
	surveyed := r.engine.Scope.VGs() != nil
	present := r.engine.Scope.KnownVGs()
	for uuid, vg := range r.notes.all() {
		if surveyed && !slices.Contains(present, vg) {
			r.forgetOrReportStranded(ctx, uuid, vg)
		}
	}
	for _, uuid := range slices.Sorted(maps.Keys(r.former.all())) {
		r.withdrawIfDue(ctx, uuid)
		r.reportVanished(ctx, uuid)
	}
}

// forgetOrReportStranded handles a guest if the VG of its record has disappeared. It forgets the guest if another host knows that
// the registration has ended, and otherwise raises an alarm.
func (r *Registry) forgetOrReportStranded(ctx context.Context, uuid, vg string) {
	if r.Stranded(ctx, uuid) == "" {
		return
	}
	if r.askEnding(ctx, uuid, r.notes.get(uuid).ID) != endingUnknown {
		r.forgetStranded(uuid, vg)
		return
	}

	err := strandedError(vg)
	r.withGuest(uuid, func(g *guestMemory) { g.entry.Err = err })
	r.engine.Health.Set(topicGuest+uuid, r.recordLost(uuid, err))
	r.engine.Health.Set(topicScan+vg, nil) // it is no longer scanned
}

// withdrawIfDue withdraws the copy of a formerly registered guest if that is due, and raises an alarm if it fails.
func (r *Registry) withdrawIfDue(ctx context.Context, uuid string) {
	former := r.former.get(uuid)
	ending := former.Ending
	if former.Created && ending == endingUnknown && !r.notes.has(uuid) {
		ending = r.askEnding(ctx, uuid, former.ID)
	}

	var problem *alarm.Problem
	if err := r.withdraw(ctx, uuid, ending); err != nil {
		problem = alarm.StaleCopy.If(err, alarm.About{Guest: r.nameOf(uuid), UUID: uuid})
	}
	r.engine.Health.Set(topicFormer+uuid, problem)
}

// nameOf returns the name under which this host defines a guest, or else the UUID.
func (r *Registry) nameOf(uuid string) string {
	local, _ := r.files.read(uuid, r.memory(uuid).entry.Name) //nolint:errcheck // the UUID then names the guest
	if local.domain == nil {
		return uuid
	}
	return local.domain.Name
}

// withdraw applies the ending of a registration. It removes a definition that this host has only because of the
// registration, together with its state. It must be called without the guest's turn.
func (r *Registry) withdraw(ctx context.Context, uuid, ending string) error {
	var former note
	err := r.former.update(uuid, func(n *note) {
		n.Ending = max(n.Ending, ending)
		former = *n
	})
	if err != nil {
		return err
	}
	if !former.Created {
		return nil
	}
	if former.Ending == endingUnknown && !r.notes.has(uuid) { // the next scan asks again
		return nil
	}

	local, err := r.files.read(uuid, "")
	if err != nil {
		return err
	}
	saved, _, err := r.imageOf(local.domain, nil)
	if err != nil {
		return err
	}

	// The copy stays if it may be the only one of its kind, if it is in use, or if the guest is registered again.
	edited := local.domain != nil && local.definition.Digest != former.Definition.Local && former.Installing == ""
	mayBeUnique := former.Ending != endingKept || edited || saved
	if mayBeUnique || r.inTransition(uuid) || r.notes.has(uuid) {
		return r.claimCopy(uuid)
	}

	if err := r.removeCopy(ctx, uuid, local, former); err != nil {
		return err
	}
	return r.claimCopy(uuid) // nothing is left to withdraw
}

// removeCopy undefines a formerly registered guest, and removes its state.
func (r *Registry) removeCopy(ctx context.Context, uuid string, local localCopy, former note) error {
	if local.domain != nil {
		if err := r.keepEarlier(uuid, local.definition); err != nil {
			return err
		}
		if err := r.Local.Change(ctx, uuid, func(turn *definition.Turn) error { return turn.Undefine(ctx) }); err != nil {
			return err
		}
	}

	digests := map[string]string{}
	for _, location := range local.state {
		digests[location.Path] = former.State[location.Name].Local
	}
	maps.Copy(digests, former.Files)
	return r.removeState(uuid, digests)
}

// removeState deletes the state files that a guest no longer uses here, except those that another host or guest may use.
// digests has the digest that the record once had for each path. It goes on after an error.
func (r *Registry) removeState(uuid string, digests map[string]string) error {
	defined, err := r.Defined()
	if err != nil {
		return err
	}

	var errs []error
	for path, digest := range digests {
		file := r.Resolver.Root + path
		if !gueststate.Local(file) || gueststate.OtherUser(path, uuid, defined, r.Resolver) != "" {
			continue
		}
		errs = append(errs, removeOrSetAside(file, digest))
	}
	return errors.Join(errs...)
}

// removeOrSetAside removes state that has the given digest. Other content may be the only copy, and is set aside.
func removeOrSetAside(file, digest string) error {
	item, err := gueststate.Capture(file)
	if err != nil {
		return err
	}
	if item.Digest != digest {
		return gueststate.SetAside(file, labelDiverged)
	}
	return gueststate.Remove(file)
}
