package guestsync

import (
	"cmp"
	"context"
	"strings"
	"time"

	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/engine/handoff"
	"virtlvm/internal/libvirt/running"
)

// endTimeout bounds the release hook's wait for the record.
const endTimeout = 40 * time.Second

// Ended implements lifecycle.Registry. It notes the reason, and stores it with the final state if the guest still
// holds its record exclusively. Otherwise, reconciliation does so later.
func (r *Registry) Ended(ctx context.Context, uuid, reason string, late bool) {
	h, held := r.recordHold(uuid)
	n := r.notes.get(uuid)
	// The hook is also called after a refused start.
	if n.VG == "" || n.End != nil || !n.Own && !held || r.liveness(uuid) != running.Gone {
		return
	}
	defer r.recheck(uuid)
	e := &runEnd{Serial: n.Serial, Reason: strings.TrimPrefix(reason, "-"), To: h.Grant.Peer}
	if n.Rebooting == n.Serial+1 && (e.Reason == registration.EndShutdown || e.Reason == "destroyed") {
		e.Reason = registration.EndRebooting
	}
	n.Leaving.explain(e, r.engine.Uptime())
	migrated := e.Reason == registration.EndMigrated || e.Reason == "" && h.Phase == model.PhaseLent // libvirt before 10.5 gives no reason
	protected := n.Protected                                                                         // until this daemon has read the record
	if known := r.memory(uuid).entry.Guest; known != nil {
		protected = known.HA != nil
	}
	if protected && !late && !migrated && r.GoingDown() {
		e.Reason = registration.EndHostShutdown
	}
	explained := migrated || e.Reason == "" || registration.Deliberate(e.Reason)
	if !explained && r.stopRequested(n) {
		e.Reason = registration.EndStopped
	}
	if handoff.Stale(h) { // only the copy that a migration left behind has ended
		e.Reason = registration.EndMigrated
	}
	e.Arriving = h.Phase == model.PhaseIncoming && e.Reason != registration.EndShutdown // only a guest that runs shuts down
	r.logFailure(uuid, r.notes.update(uuid, func(n *note) { n.End = e }))
	if late {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, endTimeout)
	defer cancel()
	r.logFailure(uuid, r.inTurn(ctx, uuid, func() error {
		if !held || h.Phase != model.PhaseHeld {
			return nil
		}
		return r.storeEnd(ctx, uuid, cmp.Or(h.Guest, uuid), n.Own, e)
	}))
	r.logFailure(uuid, r.tagStop(ctx, uuid))
}

// storeEnd writes the final state of a run. Unless the run is this host's own, baseAfterArrival decides which state
// files the guest has written.
func (r *Registry) storeEnd(ctx context.Context, uuid, name string, own bool, e *runEnd) error {
	c, local, unread := r.localChanges(uuid, name, true)
	if unread != nil {
		return unread
	}
	err := r.lockedUpdate(ctx, uuid, func(d *recordDraft) error {
		if own && d.Run.Open && d.Run.Serial == e.Serial {
			d.takeState(c)
		}
		d.mergeStopped(c)
		r.closeRun(ctx, d, e)
		d.Run = r.runWithImage(local.domain, d.Guest)
		return nil
	})
	if err != nil {
		return err
	}
	return r.noteAgreement(uuid, c, nil)
}

// closeRun applies the end of a run on this host. After a migration, the run continues on the destination, which is
// then responsible for it.
func (r *Registry) closeRun(ctx context.Context, d *recordDraft, e *runEnd) {
	switch {
	case e == nil || !d.Run.Open || d.Run.Serial != e.Serial || e.Reason == "":
	case e.Reason != registration.EndMigrated:
		d.Run.Close(e.Reason)
	case e.To == "": // unknown, so whether it should be running is unknown too
		d.Run.Close(registration.EndStopped)
	default:
		r.handOver(ctx, d, r.engine.Host, e)
	}
}

// endOf returns how the open run ended, if this host knows or is responsible for finding out.
func (r *Registry) endOf(ctx context.Context, e registration.Entry) (*runEnd, error) {
	run, n := e.Guest.Run, r.notes.get(e.UUID)
	ended := runEnd{Serial: run.Serial}
	noted := n.ID == e.Guest.ID && n.End != nil && n.End.Serial == run.Serial
	if noted {
		ended = *n.End
	}
	responsible := run.Host.Name == r.engine.Host
	switch {
	case !run.Open, !responsible && (!noted || ended.Arriving || ended.Reason == registration.EndMigrated):
		return nil, nil //nolint:nilnil // there is nothing to close
	case ended.Reason != "":
		return &ended, nil
	case run.Host.Boot != r.engine.BootID && run.Host.Boot != "" && responsible:
		ended.Reason = registration.EndHostFailed
		return &ended, nil
	}
	var err error
	if ended.Reason, err = r.shutoffReason(ctx, e.UUID); err == nil && ended.Reason == "" {
		err = errLater
	}
	if err != nil {
		return nil, err
	}
	n.Leaving.explain(&ended, r.engine.Uptime())
	r.logFailure(e.UUID, r.notes.update(e.UUID, func(n *note) {
		if n.ID == e.Guest.ID && !r.inTransition(e.UUID) {
			n.End = &ended
		}
	}))
	return &ended, nil
}
