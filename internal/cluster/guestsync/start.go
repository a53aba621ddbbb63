package guestsync

import (
	"cmp"
	"context"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/libvirt/domain"
)

// How long a start waits for the changes of other hosts. A restart must not be held up by a network failure.
const (
	pullTimeout        = 10 * time.Second
	restartPullTimeout = 2 * time.Second
)

// Contended implements lifecycle.Registry.
func (r *Registry) Contended(ctx context.Context, guest string) bool {
	return r.Yield != nil && r.Yield(ctx, guest)
}

// Starting implements lifecycle.Registry. It refuses a definition that is not the newest, brings the state up to date
// and opens the run.
func (r *Registry) Starting(ctx context.Context, dom *domain.Domain) error {
	if err := r.CheckNotDeleted(dom.UUID); err != nil { // Preparing is not called for a migration
		return err
	}
	r.notePrepared(dom.UUID, r.engine.Uptime())
	if err := r.checkWatchdog(ctx, dom.UUID); err != nil {
		return err
	}
	h, held := r.recordHold(dom.UUID)
	if !held {
		if r.memory(dom.UUID).restart != nil {
			return inUse("it is no longer registered, so it is not restarted automatically")
		}
		r.logFailure(dom.UUID, r.claimCopy(dom.UUID))
		return nil
	}
	defer r.recheck(dom.UUID)
	return r.inTurn(ctx, dom.UUID, func() error {
		if h.Phase == model.PhaseIncoming {
			return r.expectArrival(ctx, dom.UUID, r.volumeOf(h))
		}
		var c hostChanges
		var serial uint64
		err := r.updateRecord(ctx, dom.UUID, r.volumeOf(h), func(d *recordDraft) (err error) {
			c, err = r.admit(ctx, d, dom)
			serial = d.Run.Serial
			return err
		})
		if err != nil {
			return err
		}
		r.withGuest(dom.UUID, func(g *guestMemory) {
			if g.since = r.engine.Now(); g.restart != nil {
				g.restart.counted = true
			}
		})
		return r.noteAgreement(dom.UUID, c, func(n *note) { n.Serial, n.Own, n.End = serial, true, nil })
	})
}

// admit merges the changes of all hosts and opens a run, unless the guest must not start with this host's definition.
func (r *Registry) admit(ctx context.Context, d *recordDraft, dom *domain.Domain) (hostChanges, error) {
	name, automatic := dom.Name, r.memory(d.uuid).restart != nil
	c, local, err := r.localChanges(d.uuid, name, true)
	if err != nil {
		return c, err
	}
	heard, err := r.mergeHosts(ctx, d, c, name, automatic)
	if err != nil {
		return c, err
	}
	resumes, err := r.checkImage(ctx, dom, d.Guest)
	if err != nil {
		return c, err
	}
	// An image contains the definition with which the guest was running.
	if len(d.Conflicts) > 0 && !automatic && !resumes {
		return c, r.conflictError(name, d.Guest)
	}
	if d.Relate(c.Definition, c.relativeTo(d.Guest).Base) != registration.Current && (!resumes || local.domain == nil) {
		advice := cmp.Or(r.Problem(d.uuid), "start it again in a moment, or see 'virtlvm status'")
		return c, inUse("the guest is registered, and %s does not have its newest definition yet; %s", r.engine.Host, advice)
	}
	if automatic && d.Run.Host.Name != r.engine.Host && r.LocalDisk(local.domain) != "" { // attached since it was enabled
		return c, inUse("%s, and its data is on %s", r.LocalDisk(local.domain), d.Run.Host.Name)
	}
	self, err := r.hosts.self(ctx, d.volume.VG)
	if err != nil {
		return c, err
	}
	if !resumes {
		err = d.FollowFirmware(d.sections)
	}
	if err == nil {
		err = r.installState(d, local, c)
	}
	if err == nil {
		err = r.overruleSilent(ctx, d, heard)
	}
	if err != nil {
		return c, err
	}
	if automatic {
		d.Run.Attempts = append(d.Run.Attempts, registration.Attempt{Host: r.engine.Host})
	} else {
		d.Run.Attempts = nil
	}
	d.Run.Begin(self)
	d.Run.Starting = automatic
	return c, nil
}

// mergeHosts merges this host's changes and fetches those of the others. It fails if a host that is known to have some
// does not answer, or if an automatic restart is no longer due.
func (r *Registry) mergeHosts(ctx context.Context, d *recordDraft, own hostChanges, name string, automatic bool) (heard []string, _ error) {
	vg, age, timeout := d.volume.VG, recent, pullTimeout
	if d.Run.Open {
		age = 0
	}
	if automatic {
		age, timeout = recent, restartPullTimeout // the supervisor has just read the table
	}
	table, err := r.hosts.table(ctx, vg, age)
	if err != nil {
		return nil, err
	}
	replies := append([]reply{{hostChanges: own, host: r.engine.Host}}, r.pullChanges(ctx, d.uuid, name, r.hosts.others(ctx, vg, recent), timeout)...)
	for range replies { // the record may lack several migrations in a row
		for _, reply := range replies {
			r.handOver(ctx, d, reply.host, reply.End)
		}
	}
	for _, reply := range replies {
		switch {
		case reply.err == nil:
			d.mergeStopped(reply.hostChanges)
			heard = append(heard, reply.host)
		case api.Outdated(reply.err):
			heard = append(heard, reply.host)
		}
	}
	if automatic {
		if stopTagged(d.volume, d.Run) {
			d.Run.Stop()
		}
		if condition := d.Condition(table); condition != registration.Due {
			return nil, inUse("its automatic restart is no longer due (%s)", condition)
		}
		return heard, nil
	}
	if lost, _ := d.Run.Host.Lost(table); d.Run.Open && !lost && !slices.Contains(heard, d.Run.Host.Name) {
		return nil, undetermined("it last ran on %s, which has not stored its final NVRAM and TPM state "+
			"and does not respond; see 'virtlvm status' on that host or, "+
			"if it is gone for good, unregister the guest and register it again", d.Run.Host.Name)
	}
	for _, host := range editors(d.volume) {
		if !slices.Contains(heard, host) {
			return nil, undetermined("its definition was edited on %s, which has not stored the edit and does not respond; "+
				"to start it without that edit, run 'virtlvm guest resolve %s --keep %s'", host, name, api.KeepStored)
		}
	}
	return heard, nil
}

// Started implements lifecycle.Registry. From now on, the guest is wanted running.
func (r *Registry) Started(ctx context.Context, uuid string) {
	r.notePrepared(uuid, 0)
	h, held := r.recordHold(uuid)
	if held && h.Phase == model.PhaseIncoming {
		r.logFailure(uuid, r.noteStateBeforeArrival(uuid, h.Guest))
	}
	if !held || h.Phase != model.PhaseHeld {
		return
	}
	// libvirt removes the image from which it has resumed, but not one that 'virsh create' has bypassed.
	spent, err := r.files.image(&domain.Domain{Name: h.Guest})
	tolerate.Log(ctx, "read a managed-save image", err) // the start has checked that it is readable
	r.logFailure(uuid, r.notes.update(uuid, func(n *note) { n.Spent = spent }))
	r.logFailure(uuid, r.inTurn(ctx, uuid, func() error {
		return r.updateRecord(ctx, uuid, r.volumeOf(h), func(d *recordDraft) error {
			d.Run.Wanted, d.Run.Starting = true, false
			return nil
		})
	}))
}
