package guestsync

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
)

// fetchState installs the state of a stopped guest, so that snapshots, clones and backups on this host include it.
func (r *Registry) fetchState(ctx context.Context, uuid string) error {
	return r.inTurn(ctx, uuid, func() error {
		m := r.memory(uuid)
		e := m.entry
		if e.Guest == nil || r.inTransition(uuid) || r.runsElsewhere(ctx, e) {
			return nil
		}
		c, local, err := r.localChanges(uuid, e.Name, true)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(local.state, func(l gueststate.Location) bool { return c.State[l.Name].Item.Digest != e.Guest.State[l.Name] }) {
			rec, err := r.records.ReadChanged(ctx, e.Volume, m.segments, 0)
			if err != nil {
				return err
			}
			d, err := decode(uuid, rec)
			if err != nil || rec.Generation != e.Generation {
				adopted := r.adopt(uuid, rec)
				return cmp.Or(err, adopted, errLater)
			}
			if err := r.installState(d, local, c); err != nil {
				return err
			}
		}
		return r.noteAgreement(uuid, c, nil)
	})
}

// runsElsewhere reports whether the run of a guest that is not here may still be going on.
func (r *Registry) runsElsewhere(ctx context.Context, e registration.Entry) bool {
	if !e.Guest.Run.Open {
		return false
	}
	table, err := r.hosts.table(ctx, e.Volume.VG, recent)
	tolerate.Log(ctx, "read the hosts of a lockspace", err) // unknown is not lost
	lost, _ := e.Guest.Run.Host.Lost(table)
	return !lost || e.Guest.Run.Host.Name == r.engine.Host
}

// Labels of the state that an installation sets aside: an outdated copy only until it is replaced, others for good.
const (
	labelOutdated = "outdated"
	labelDiverged = "conflict"
)

// installState replaces outdated local state by the record's, and updates c accordingly. The caller has the guest's
// turn, and no QEMU of the guest exists here.
func (r *Registry) installState(d *recordDraft, local localCopy, c hostChanges) error {
	for _, l := range local.state {
		s := c.relativeTo(d.Guest).State[l.Name]
		relation := s.Base.Compare(s.Item.Digest, d.State[l.Name])
		// State on shared storage is the newest by itself, and a guest on another host may have it open.
		if relation == registration.Current || relation == registration.Edited || s.Item.Exists() && !gueststate.Local(r.Resolver.Root+l.Path) {
			continue
		}
		item, err := d.Item(d.sections, l.Name)
		if err == nil {
			err = r.replaceState(local.domain, l, item, relation == registration.Diverged && !r.notes.get(d.uuid).leftBehind())
		}
		if err != nil {
			return fmt.Errorf("cannot install its newest %s state: %w", l.Name, err)
		}
		c.State[l.Name] = stateChange{item, s.Base, l.Path}
	}
	return nil
}

func (r *Registry) replaceState(dom *domain.Domain, l gueststate.Location, item gueststate.Item, keep bool) error {
	all, err := r.Defined()
	if err != nil {
		return err
	}
	if other := gueststate.OtherUser(l.Path, dom.UUID, all, r.Resolver); other != "" {
		return inUse("guest %s also uses %s; give one of the guests another path", other, l.Path)
	}
	path := r.Resolver.Root + l.Path
	if !keep {
		return gueststate.Replace(path, item, labelOutdated)
	}
	if item.Exists() {
		err = gueststate.Restore(path, item, labelDiverged)
	} else {
		err = gueststate.SetAside(path, labelDiverged)
	}
	if err != nil {
		return err
	}
	r.engine.Health.Event(api.EventGuest, dom.Name, fmt.Sprintf("the registered %s state of %s replaces a different one, which is kept next to %s", l.Name, dom.Name, l.Path))
	return nil
}
