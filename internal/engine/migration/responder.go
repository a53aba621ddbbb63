package migration

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/handoff"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gate"
	"virtlvm/internal/libvirt/running"
)

// Responder answers the queries of other hosts about local guests.
type Responder struct {
	*env.Env
	Runs     running.Runs
	Signals  *env.Signals
	Holds    *hold.Table
	Executor *executor.Executor
	History  *handoff.History
	Guests   env.Guests
	Gate     gate.Store
	// Definitions returns at least those with a name or a UUID, and the unreadable ones.
	Definitions func(name, uuid string) ([]*domain.Domain, error)
}

// Writers reports whether a local owner needs one of the volumes exclusively.
func (re *Responder) Writers(ctx context.Context, peer string, q api.WritersQuery) (api.WritersAnswer, error) {
	return executor.PeerQuery(ctx, re.Executor, peer, "writers", func(context.Context) (api.WritersAnswer, error) { return re.writers(q), nil })
}

func (re *Responder) writers(q api.WritersQuery) api.WritersAnswer {
	for _, v := range q.Volumes {
		for h := range re.Holds.All() {
			if h.Volume == (model.VolumeID{VG: v.VGUUID, LV: v.LVUUID}) && h.Mode == model.ModeEX {
				return api.WritersAnswer{Volume: h.Name, Guest: h.Guest}
			}
		}
	}
	return api.WritersAnswer{}
}

// GuestState reports the local state of a guest.
func (re *Responder) GuestState(ctx context.Context, peer string, q api.GuestQuery) (api.GuestAnswer, error) {
	return executor.PeerQuery(ctx, re.Executor, peer, "guest "+q.UUID+q.Name, func(ctx context.Context) (api.GuestAnswer, error) {
		defined := re.defined(q)
		if q.UUID == "" && defined != nil {
			q.UUID = defined.UUID
		}
		a := re.guestState(q)
		if !a.Present && len(re.Holds.HoldsBy(q.UUID)) > 0 {
			re.Signals.Kick() // a finished migration has left holds here
		}
		a.Defined = defined != nil
		a.Saved = a.Defined && defined.Saved
		var err error
		a.Ran, err = re.ranSince(ctx, q, a.Present)
		if err != nil || a.Ran != api.RanNever || a.Present {
			return a, err
		}
		a.RetractedGrant, err = re.retractedGrant(q.UUID)
		return a, err
	})
}

// retractedGrant is api.GuestAnswer.RetractedGrant for a guest that was gone before this call.
func (re *Responder) retractedGrant(uuid string) (string, error) {
	state, err := re.Gate.Read(uuid)
	if err != nil || !state.Arrival.NeverRan() {
		return "", err
	}
	return state.Arrival.Grant, nil
}

// ranSince prefers the gate's record of a migration, which misses no resume, to the journal's.
func (re *Responder) ranSince(ctx context.Context, q api.GuestQuery, present bool) (api.Ran, error) {
	if q.Attempt == "" {
		return api.RanUnknown, nil
	}
	state, err := re.Gate.Read(q.UUID)
	if err != nil {
		return api.RanUnknown, err
	}
	ran := re.History.RanSince(ctx, q)
	switch arrival := state.Arrival; {
	case arrival == nil || arrival.Attempt != q.Attempt:
		return ran, nil
	case arrival.Resumed:
		return api.RanThere, nil
	case arrival.Gated && !present && ran == api.RanUnknown:
		return api.RanNever, nil
	}
	return ran, nil
}

// defined returns the local definition of a guest, or nil if none can be found.
func (re *Responder) defined(q api.GuestQuery) *domain.Domain {
	all, err := re.Definitions(q.Name, q.UUID)
	if err != nil {
		return nil
	}
	for _, d := range all {
		hasUUID := q.UUID != "" && d.UUID == q.UUID
		onlyNameCanTell := q.UUID == "" || d.Err != nil
		if hasUUID || (onlyNameCanTell && d.Name == q.Name) {
			return d
		}
	}
	return nil
}

func (re *Responder) guestState(q api.GuestQuery) api.GuestAnswer {
	snap, err := re.Guests.Observe()
	if err != nil {
		return api.GuestAnswer{Present: true, State: handoff.StateUnknown}
	}
	for uuid, g := range snap.ByUUID {
		if q.UUID == "" && q.Name != "" && g.Name == q.Name {
			q.UUID = uuid
		}
	}
	if q.UUID == "" && snap.Liveness("", q.Name) != running.Unknown { // no local guest has this name
		return api.GuestAnswer{State: "gone"}
	}
	switch snap.Liveness(q.UUID, "") {
	case running.Gone:
		return api.GuestAnswer{State: "gone"}
	case running.Alive:
		if g, ok := snap.ByUUID[q.UUID]; ok {
			runs := g.State == "running" && g.Job.Async != running.JobIn
			return api.GuestAnswer{Present: true, State: g.State, Runs: runs, Booted: re.Runs.Read(q.UUID).Booted}
		}
	case running.Unknown:
	}
	return api.GuestAnswer{Present: true, State: handoff.StateUnknown}
}

// Notice handles a peer's hint that it has released locks which a local guest awaits.
func (re *Responder) Notice(_ context.Context, peer string, n api.PeerNotice) (api.None, error) {
	re.Signals.Urgent.Set()
	re.Signals.Kick()
	c := &executor.Cause{Text: "peer " + peer, Record: true}
	re.Executor.RecordPeer(context.Background(), c, "notice "+n.UUID, re.Now(), api.None{}, nil)
	return api.None{}, nil
}
