package guestsync

import (
	"context"
	"errors"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/cluster/statesync"
	"virtlvm/internal/libvirt/running"
)

// A host that has lost the LUN of a record cannot close a run there, and cannot tag its end either. The others would take
// the guest for running for as long as that host renews its leases. So it asks one of them to store the end.

var callStoreEnd = api.PeerCall[changesQuery, api.None]{Path: "/v1/peer/guest/store-end"}

// endsRunOf reports whether an end is the final word of a host on its own open run. A migration continues the run instead.
func (e *runEnd) endsRunOf(host string, run registration.Run) bool {
	return e.endsOpen(run) && run.Host.Name == host && e.Reason != "" && e.Reason != registration.EndMigrated && !e.Arriving
}

// delegateEnd has another host store the noted end of this host's run, if this host cannot write the record.
func (r *Registry) delegateEnd(ctx context.Context, entry registration.Entry) error {
	if entry.Guest == nil || r.CheckVolume(r.engine.Catalog.Latest(entry.Volume), true) == nil {
		return nil
	}
	noted := r.notes.get(entry.UUID)
	hasEnded := noted.ID == entry.Guest.ID && noted.End.endsRunOf(r.engine.Host, entry.Guest.Run)
	if !hasEnded || r.liveness(entry.UUID) != running.Gone {
		return nil
	}

	var errs []error
	for _, host := range r.hosts.others(ctx, entry.Volume.VG, recent) {
		err := callStoreEnd.Send(ctx, r.engine.Remote, host, changesQuery{UUID: entry.UUID, Name: entry.Name})
		if err == nil {
			return nil
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// answerStoreEnd fetches the final state from the caller, and closes its run. The record's exclusive lock shows that the
// caller has released the guest.
func (r *Registry) answerStoreEnd(ctx context.Context, host string, query changesQuery) (api.None, error) {
	if err := statesync.CheckUUID(query.UUID); err != nil {
		return api.None{}, err
	}
	entry := r.memory(query.UUID).entry
	if entry.Guest == nil {
		return api.None{}, notRegistered()
	}
	if err := r.Reread(ctx, entry.Volume.VG, query.UUID); err != nil {
		return api.None{}, err
	}
	entry = r.memory(query.UUID).entry
	if entry.Guest == nil || entry.Err != nil {
		return api.None{}, undetermined("%s cannot read the record either", r.engine.Host)
	}
	if run := entry.Guest.Run; !run.Open || run.Host.Name != host {
		return api.None{}, nil
	}

	r.Reserve(ctx)
	answers, missing := pullChanges(ctx, r.engine.Remote, query, []string{host}, pullTimeout)
	last, answered := answers.Of(host)
	if !answered {
		return api.None{}, missing.Of(host)
	}
	return api.None{}, r.inTurn(ctx, query.UUID, func() error {
		return r.lockedUpdate(ctx, query.UUID, func(draft *recordDraft) error {
			if last.End.endsRunOf(host, draft.Run) {
				draft.mergeStopped(last)
				r.closeRun(ctx, draft, last.End)
			}
			return nil
		})
	})
}
