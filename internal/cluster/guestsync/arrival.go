package guestsync

import (
	"cmp"
	"context"
	"time"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/record/registration"
)

// In a migration, QEMU transfers the NVRAM and TPM state. It writes the NVRAM only when it resumes the guest, and no
// hook reports that. A guest can thus run and stop on the destination before reconciliation has seen it running. The
// destination therefore notes its state files when QEMU is launched: those that differ afterwards are the guest's.

// expectArrival notes the run that a migration brings here.
func (r *Registry) expectArrival(ctx context.Context, uuid string, v model.Volume) error {
	var serial uint64
	if err := r.updateRecord(ctx, uuid, v, func(d *recordDraft) error {
		serial = d.Run.Serial
		return nil
	}); err != nil {
		r.engine.Log.Warn("guest arrives with an unreadable record", "guest", uuid, "err", err)
		return nil
	}
	r.withGuest(uuid, func(g *guestMemory) { g.since = time.Time{} })
	return r.noteAgreement(uuid, hostChanges{}, func(n *note) { n.Serial, n.Own, n.End = serial, false, nil })
}

// noteStateBeforeArrival must be called after libvirt has copied the NVRAM template, and before the transfer begins.
func (r *Registry) noteStateBeforeArrival(uuid, name string) error {
	c, _, err := r.localChanges(uuid, name, true)
	if err != nil {
		return err
	}
	return r.noteAgreement(uuid, hostChanges{}, func(n *note) {
		for name, s := range c.State {
			n.agreeOn(name, s.path, registration.BeforeArrival(s.Item.Digest))
		}
	})
}

// baseAfterArrival returns the base of a state, taking into account what a migrated guest has written to it.
func (c hostChanges) baseAfterArrival(g *registration.Guest, name string) registration.Base {
	s, e := c.State[name], cmp.Or(c.End, &runEnd{Arriving: true})
	switch {
	case s.Base != registration.BeforeArrival(s.Base.Local), s.Item.Digest == s.Base.Local:
	case e.Reason == "" && e.To != "": // it may have been migrated further
	case e.Reason == registration.EndMigrated:
		return registration.Superseded(s.Item.Digest)
	case g.Run.Host.Name == c.Definition.Host, !e.Arriving && e.Serial == g.Run.Serial: // the migration has succeeded
		return registration.Base{Stored: g.State[name]} // an edit of whatever the source has stored
	}
	return s.Base
}

// handOver makes the destination responsible for the run, if e is its migration from the responsible host.
func (r *Registry) handOver(ctx context.Context, d *recordDraft, from string, e *runEnd) {
	if e == nil || e.Reason != registration.EndMigrated || e.To == "" || !d.Run.Open || d.Run.Serial != e.Serial || d.Run.Host.Name != from {
		return
	}
	table, err := r.hosts.table(ctx, d.volume.VG, recent)
	tolerate.Log(ctx, "read the hosts of a lockspace", err) // without it, the name identifies the host
	there, _ := registration.Host{Name: e.To}.In(table)
	d.Run.Host = registration.Host{Name: e.To, ID: there.ID, Generation: there.Gen, Watchdog: d.Run.Host.Watchdog}
}

// noteMigration completes an end that may have been a migration, because libvirt before 10.5 gives the release hook no
// reason. The destination may have taken the run over already, in which case endOf does not ask.
func (r *Registry) noteMigration(ctx context.Context, uuid string) error {
	unexplained := r.notes.get(uuid).End
	if unexplained == nil || unexplained.Reason != "" || unexplained.To == "" {
		return nil
	}
	reason, err := r.Libvirt.ShutoffReason(ctx, uuid)
	if err != nil || reason != registration.EndMigrated {
		return err
	}
	migrated := *unexplained
	migrated.Reason = reason
	return r.notes.update(uuid, func(n *note) {
		if n.End == unexplained {
			n.End = &migrated
		}
	})
}

// leftBehind reports whether the state files on this host are those of a guest that was migrated away.
func (n note) leftBehind() bool {
	return n.Own && n.End != nil && n.End.Reason == registration.EndMigrated
}
