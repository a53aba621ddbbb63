package definition

import (
	"context"
	"errors"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/wait"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/engine/activation"
)

// custody says what keeps other hosts from changing a guest during an edit.
type custody int

const (
	// noLockNeeded: the change concerns only this host's copy, or the guest is not registered and no other host can
	// make a change that conflicts with this one.
	noLockNeeded custody = iota
	// lockedNow: the edit has locked the record.
	lockedNow
	// lockedBefore: the command had locked the record already.
	lockedBefore
	// lockedHere: the guest, or another command of this host, has the lock. The turn excludes the edits of this host.
	lockedHere
	// runsElsewhere: the guest has the lock on another host, which makes the change or else fetches it from this one.
	runsElsewhere
	// repairing: no command could hold the lock, or the record is unusable. The registry locks it to store the change.
	repairing
)

// lockNeed is what a change requires of the lock. The zero value takes none.
type lockNeed struct {
	// ifRegistered locks the record of a registered guest.
	ifRegistered bool
	// ifCopied also locks one for an unregistered guest that other hosts define, so that all apply the changes in the same order.
	ifCopied bool
	// follows marks a change that must be made even if the guest or another command of this host keeps the lock. It describes
	// what has already happened to a volume, under the lock of that volume.
	follows bool
}

var (
	exclusive = lockNeed{ifRegistered: true, ifCopied: true}
	following = lockNeed{ifRegistered: true, follows: true}
)

// Lock does steps 1 and 2 of Edit for a command that needs the lock for more than one edit. It refuses a registered guest that
// runs on another host. It can be repeated.
func (e Editor) Lock(ctx context.Context, key string, g Guest) error {
	held, err := e.lock(ctx, key, g, exclusive)
	if err != nil {
		return err
	}
	return e.refresh(ctx, held, g, exclusive)
}

// Unlock ends Lock, and removes a record that has existed only for it. It does nothing if the command does not have that lock.
func (e Editor) Unlock(ctx context.Context, key string, g Guest) {
	work := workOf(key, g)
	if !e.holdsRecord(work, g) {
		return
	}
	if _, registered := e.Registry.Lookup(g.UUID); !registered {
		// An empty record is harmless, and its next user removes it.
		tolerate.Log(ctx, "remove the empty record of a guest", e.Records.RemoveIfEmpty(ctx, work, g.UUID))
	}
	e.Records.Engine.ReleaseVolume(context.WithoutCancel(ctx), work, model.RecordLV(g.UUID))
}

// workOf returns the owner of a command's lock, which does not keep the guest from starting on this host.
func workOf(key string, g Guest) activation.Owner { return activation.Owner{Key: key, Guest: g.UUID} }

func (e Editor) holdsRecord(work activation.Owner, g Guest) bool {
	return slices.ContainsFunc(e.Engine.HoldsBy(work.ID()), func(h model.Hold) bool {
		return h.Phase == model.PhaseHeld && h.Target().LV == model.RecordLV(g.UUID)
	})
}

// lock does step 1 of Edit. It waits briefly for another command.
func (e Editor) lock(ctx context.Context, key string, g Guest, needs lockNeed) (custody, error) {
	if !needs.ifRegistered {
		return noLockNeeded, nil
	}
	if e.holdsRecord(workOf(key, g), g) || e.holdsRecord(activation.Owner{Key: key}, g) {
		return lockedBefore, nil
	}

	var held custody
	err := wait.Briefly(ctx, "the record of the guest", func() (obstacle string, err error) {
		held, err = e.tryLock(ctx, key, g, needs)
		if held == runsElsewhere {
			return "", err
		}
		return e.Records.Obstacle(ctx, g.UUID, err), err
	})
	if err == nil || !needs.follows || isUnsettled(ctx, err) {
		return held, err
	}

	switch {
	case held == runsElsewhere:
		return runsElsewhere, nil
	case !record.Contended(err, g.UUID):
		tolerate.Log(ctx, "lock the record of a guest", err) // the attempt to store the change reports it
		return repairing, nil
	case e.isLockedByCommandHere(g):
		return lockedHere, nil
	}
	return held, err
}

// tryLock makes one attempt. With an error, the custody is runsElsewhere if that is the reason.
func (e Editor) tryLock(ctx context.Context, key string, g Guest, needs lockNeed) (custody, error) {
	entry, registered := e.Registry.Lookup(g.UUID)
	runsHere := len(e.Engine.HoldsBy(g.UUID)) > 0
	switch {
	case !registered && (runsHere || !needs.ifCopied):
		return noLockNeeded, nil
	case !registered:
		return e.tryLockCopies(ctx, key, g)
	case runsHere:
		return lockedHere, nil
	case key == NoCommand:
		return repairing, nil
	}

	_, err := e.Records.Open(ctx, workOf(key, g), g.UUID, entry.Name, "")
	if !record.Locked(err) {
		return lockedNow, err
	}
	tolerate.Log(ctx, "update a guest from its record", e.Registry.Refresh(ctx, g.UUID)) // in doubt, it waits
	if e.otherRunner(g) != "" {
		return runsElsewhere, err
	}
	return noLockNeeded, err
}

// otherRunner returns the other host on which a registered guest runs according to its record, or "".
func (e Editor) otherRunner(g Guest) string {
	entry, _ := e.Registry.Lookup(g.UUID)
	if entry.Guest == nil || !entry.Guest.Run.Open || entry.Guest.Run.Host.Name == e.Lookup.Name {
		return ""
	}
	return entry.Guest.Run.Host.Name
}

func (e Editor) isLockedByCommandHere(g Guest) bool {
	entry, _ := e.Registry.Lookup(g.UUID)
	return slices.ContainsFunc(e.Engine.HoldsOf(entry.Volume.ID), func(h model.Hold) bool {
		return h.Phase == model.PhaseHeld && !model.IsRegistry(h.Owner)
	})
}

// tryLockCopies locks the record of a guest that is neither registered nor running here, and creates one if necessary. It does
// not if only this host defines the guest, because its commands all run here then.
func (e Editor) tryLockCopies(ctx context.Context, key string, g Guest) (custody, error) {
	all, err := e.Lookup.Everywhere(ctx, lookup.Query{UUID: g.UUID})
	if err != nil {
		return noLockNeeded, err
	}
	isCopied := slices.ContainsFunc(all.Copies, func(c lookup.Copy) bool { return c.Host != e.Lookup.Name })
	mayBeCopied := all.Err() != nil
	if !isCopied && !mayBeCopied {
		return noLockNeeded, nil
	}

	writer, err := e.openOrCreate(ctx, key, g, all.Copies)
	if record.Contended(err, g.UUID) || isUnsettled(ctx, err) {
		return noLockNeeded, err
	}
	if err != nil { // a full VG or a damaged record must not prevent what virsh could do
		api.Warn(ctx, api.WarnNotChecked, "", "a simultaneous change of guest %s on another host may have been missed: %v", g.Name, err)
		return noLockNeeded, nil
	}
	if writer.Volume.HasTag(model.TagRegistered) { // another host has just registered it
		e.Registry.Rescan(ctx)
	}
	return lockedNow, nil
}

// openOrCreate locks the record of a guest. All hosts choose the same VG for a new one, where LVM lets only one of them create it.
func (e Editor) openOrCreate(ctx context.Context, key string, g Guest, copies []lookup.Copy) (*record.Writer, error) {
	writer, err := e.Records.Open(ctx, workOf(key, g), g.UUID, g.Name, "")
	if !errors.Is(err, record.ErrNone) {
		return writer, err
	}

	var images []string
	for _, c := range copies {
		for _, disk := range c.Disks {
			if disk.Writable {
				images = append(images, disk.Top())
			}
		}
	}
	vg, err := e.RecordVG(ctx, images)
	if err != nil {
		return nil, err
	}
	return e.Records.Open(ctx, workOf(key, g), g.UUID, g.Name, vg)
}
