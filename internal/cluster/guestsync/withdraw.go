package guestsync

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/libvirt/gueststate"
)

// When a registration disappears, the guest's note moves to the former notes. A host removes its copy only when it
// learns that another host has kept the newest one. If the record was merely removed, every host keeps what it has.

// Values of note.Ending.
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

// forget drops what this host knows about a guest that is no longer registered.
func (r *Registry) forget(uuid string) {
	r.withGuest(uuid, func(g *guestMemory) { g.entry, g.segments = registration.Entry{UUID: uuid}, nil })
	r.logFailure(uuid, r.notes.update(uuid, func(n *note) {
		if n.VG != "" {
			r.logFailure(uuid, r.former.update(uuid, func(f *note) {
				if f.ID != n.ID || f.VG == "" {
					*f = *n
				}
			}))
		}
		*n = note{}
	}))
	r.engine.Health.Set(topicGuest+uuid, nil)
}

// noteEnding records that this host keeps its copy of a guest whose registration is ending.
func (r *Registry) noteEnding(uuid, ending string) error {
	n := r.notes.get(uuid)
	if n.VG == "" {
		return nil
	}
	return r.former.update(uuid, func(f *note) { *f = note{ID: n.ID, VG: n.VG, Ending: ending} })
}

// claimCopy keeps the copy of a formerly registered guest that is started on this host.
func (r *Registry) claimCopy(uuid string) error {
	return r.former.update(uuid, func(f *note) { f.Created, f.Files = false, nil })
}

// answerEnding answers callEnding.
func (r *Registry) answerEnding(_ context.Context, _ string, q endingQuery) (string, error) {
	if f := r.former.get(q.UUID); f.ID == q.ID {
		return f.Ending, nil
	}
	return endingUnknown, nil
}

// askEnding asks the live hosts how a registration has ended.
func (r *Registry) askEnding(ctx context.Context, uuid, id string) string {
	const timeout = 5 * time.Second
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return slices.Max(append(env.Map(r.otherHosts(ctx), func(host string) string {
		ending, err := callEnding.Do(r.engine.Branch(ctx, "asks "+host), r.engine.Remote, host, endingQuery{uuid, id})
		tolerate.Log(ctx, "ask a host how a registration has ended", err) // the next scan asks again
		return ending
	}), endingUnknown))
}

// followEndings catches up with registrations that have ended without this host being told.
func (r *Registry) followEndings(ctx context.Context) {
	for uuid, vg := range r.notes.all() {
		if r.engine.Scope.VGs() == nil || slices.Contains(r.engine.Scope.KnownVGs(), vg) || r.Stranded(ctx, uuid) == "" {
			continue
		}
		if ending := r.askEnding(ctx, uuid, r.notes.get(uuid).ID); ending != endingUnknown {
			r.forgetStranded(uuid, vg)
			continue
		}
		err := undetermined("its record is in volume group %s, which was not found on this host; check its storage paths or, if the volume group was removed, run 'virtlvm guest unregister' for the guest", vg)
		r.withGuest(uuid, func(g *guestMemory) { g.entry.Err = err })
		r.engine.Health.Set(topicGuest+uuid, alarm.RecordLost.If(err, alarm.About{Guest: r.nameOf(uuid), UUID: uuid}))
	}
	for _, uuid := range slices.Sorted(maps.Keys(r.former.all())) {
		f := r.former.get(uuid)
		if f.Created && f.Ending == endingUnknown && r.notes.get(uuid).VG == "" {
			f.Ending = r.askEnding(ctx, uuid, f.ID)
		}
		var problem *alarm.Problem
		if err := r.withdraw(ctx, uuid, f.Ending); err != nil {
			problem = alarm.StaleCopy.If(err, alarm.About{Guest: r.nameOf(uuid), UUID: uuid})
		}
		r.engine.Health.Set(topicFormer+uuid, problem)
	}
}

func (r *Registry) nameOf(uuid string) string {
	if local, _ := r.files.read(uuid, r.memory(uuid).entry.Name); local.domain != nil { //nolint:errcheck // the UUID then names the guest
		return local.domain.Name
	}
	return uuid
}

// withdraw applies the ending of a registration. It removes a definition that this host has only because of the
// registration, together with its state. It must be called without the guest's turn.
func (r *Registry) withdraw(ctx context.Context, uuid, ending string) error {
	var f note
	if err := r.former.update(uuid, func(n *note) { n.Ending = max(n.Ending, ending); f = *n }); err != nil || !f.Created {
		return err
	}
	if f.Ending == endingUnknown && r.notes.get(uuid).VG == "" {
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
	edited := local.domain != nil && local.definition.Digest != f.Definition.Local && f.Installing == ""
	if f.Ending != endingKept || edited || saved || r.inTransition(uuid) || r.notes.get(uuid).VG != "" {
		return r.claimCopy(uuid)
	}
	if local.domain != nil {
		if err := r.keepEarlier(uuid, local.definition); err != nil {
			return err
		}
		if err := r.Libvirt.Undefine(ctx, uuid); err != nil {
			return err
		}
	}
	files := map[string]string{}
	for _, l := range local.state {
		files[l.Path] = f.State[l.Name].Local
	}
	maps.Copy(files, f.Files)
	if err := r.removeState(uuid, files); err != nil {
		return err
	}
	return r.claimCopy(uuid)
}

// removeState deletes the state files of a guest that is no longer defined here. files has the digest that the record
// once had for each path. Other content may be the only copy, and is set aside.
func (r *Registry) removeState(uuid string, files map[string]string) error {
	all, err := r.Defined()
	if err != nil {
		return err
	}
	for path, digest := range files {
		file := r.Resolver.Root + path
		if !gueststate.Local(file) || gueststate.OtherUser(path, uuid, all, r.Resolver) != "" {
			continue
		}
		item, failed := gueststate.Capture(file)
		switch {
		case failed != nil:
		case item.Digest == digest:
			failed = gueststate.Remove(file)
		default:
			failed = gueststate.SetAside(file, labelDiverged)
		}
		err = errors.Join(err, failed)
	}
	return err
}
