// Package layers tags the volumes that a snapshot or pivot has left behind, so that no host starts a guest from them.
// These operations are detected by comparing a guest's disks with the positions in the holds, and a hold is not released
// before its volume is tagged. In case the host fails first, a model.Switch is announced when the gate asks for the new
// image. It keeps the guest from starting with the former one until it is settled.
package layers

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/batch"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/health"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
)

// Guard detects changed backing chains and tags their volumes.
type Guard struct {
	*env.Env
	Signals     *env.Signals
	Holds       *hold.Table
	Health      *health.Board
	Resolver    *inventory.Resolver
	Guests      env.Guests
	Definitions func() ([]*domain.Domain, error)
	// Sources lists the images of a disk, including those that only headers name.
	Sources func(context.Context, domain.Disk) ([]domain.Source, error)
	Retag   func(ctx context.Context, vols []model.Volume, add, del []string) error
	// Blank reports whether a volume is known not to contain an image of the source's format.
	Blank func(context.Context, domain.Source) bool
	// MayBeSwitching is switches.History.MayBeSwitching. It is optional.
	MayBeSwitching func(guest string) bool
	// PingQEMU is that of engine.Deps.
	PingQEMU func(ctx context.Context, uuid string) error
	// StoreDefinition writes the definition of a running guest to its record, if it is registered.
	StoreDefinition func(ctx context.Context, uuid string) error

	turns batch.Queue[struct{}] // by owner

	mu sync.Mutex
	// pending contains the owners whose release waits for Flush.
	pending   map[string]ending
	announced map[string][]model.Volume    // see remember
	followed  map[string][]model.ImageName // see noteFollowed
}

// ending is the end of an owner's holds.
type ending struct {
	live  *domain.Domain // its last configuration, if that is known
	known evidence
}

func (gu *Guard) serialized(ctx context.Context, owner string, do func() error) error {
	return gu.turns.Do(ctx, gu.Resumed, owner, struct{}{}, func(batch.Take[struct{}]) error { return do() })
}

// Follow tags the volumes of a running guest whose chains have changed.
func (gu *Guard) Follow(ctx context.Context, d *domain.Domain) error {
	if err := errors.Join(gu.Flush(ctx, d.UUID), gu.tagCommitTargets(ctx, d)); err != nil || len(gu.changes(d.UUID, d)) == 0 {
		return err
	}
	return gu.serialized(ctx, d.UUID, func() error {
		// If d were older than the holds, it would look like the reverse change.
		now, err := gu.Guests.Observe()
		if g := now.ByUUID[d.UUID]; err != nil || g.Alive != running.Alive {
			return errors.Join(err, errors.New("the guest stopped while its disks were changing"))
		}
		current, err := domain.ParseStatus(now.ByUUID[d.UUID].XML)
		if err != nil {
			return err
		}
		return gu.tagAll(ctx, gu.changes(d.UUID, current))
	})
}

// CatchUp is Follow for a guest that a command is about to hold. Once it does, every change is attributed to it.
func (gu *Guard) CatchUp(ctx context.Context, uuid string) error {
	if len(gu.Holds.HoldsBy(uuid)) == 0 {
		return nil
	}
	now, err := gu.Guests.Observe()
	if err != nil || now.ByUUID[uuid].Alive != running.Alive {
		return err
	}
	d, err := domain.ParseStatus(now.ByUUID[uuid].XML)
	if err != nil {
		return err
	}
	if err := gu.CheckRecorded(uuid); err != nil {
		return err
	}
	if err := gu.Follow(ctx, d); err != nil {
		return err
	}
	_, err = gu.ResolveSwitches(ctx, d, nil)
	return err
}

// Ending reports whether the holds of an owner must remain until Flush has succeeded. live is the last configuration
// of a guest that has stopped; without it, the definitions are examined. Ending runs no program.
func (gu *Guard) Ending(owner string, live *domain.Domain) bool {
	unsettled := gu.unsettled(live)
	end := ending{live: live, known: stopped}
	if unsettled {
		gu.addMirrors(live)
		if gu.MayBeSwitching != nil && !gu.MayBeSwitching(live.Name) {
			end.known = watched
		}
		if gu.checkNoAlarm(owner) != nil || gu.endedUnexamined(live) {
			end.known = misled
		}
	}
	changed := unsettled || len(gu.changes(owner, live)) > 0
	gu.mu.Lock()
	defer gu.mu.Unlock()
	_, waiting := gu.pending[owner]
	if changed && !waiting {
		if gu.pending == nil {
			gu.pending = map[string]ending{}
		}
		gu.pending[owner] = end
		gu.Signals.Kick()
	}
	return changed || waiting
}

// addMirrors completes the configuration of a guest that has just stopped. libvirt omits the targets of block jobs from the
// hook's document, but the status file still has them. Without it, the switches to them stay open.
func (gu *Guard) addMirrors(d *domain.Domain) {
	now, err := gu.Guests.Observe()
	var status *domain.Domain
	if err == nil {
		status, err = domain.ParseStatus(now.ByUUID[d.UUID].XML)
	}
	if err != nil {
		gu.Log.Warn("cannot read the block jobs of a guest that has stopped", "guest", d.Name, "err", err)
		return
	}
	for _, last := range status.Disks {
		for i := range d.Disks {
			disk := &d.Disks[i]
			if disk.Target == last.Target && disk.Source.String() == last.Source.String() {
				disk.Mirror = last.Mirror
				disk.MirrorPivoting = last.MirrorPivoting
			}
		}
	}
}

// Pending returns the owners that wait for Flush.
func (gu *Guard) Pending() []string {
	gu.mu.Lock()
	defer gu.mu.Unlock()
	return slices.Sorted(maps.Keys(gu.pending))
}

// Flush tags what Ending has detected. A failure is also reported as a problem, and the next pass retries.
func (gu *Guard) Flush(ctx context.Context, owner string) error {
	if !slices.Contains(gu.Pending(), owner) {
		return nil
	}
	return gu.serialized(ctx, owner, func() error {
		gu.mu.Lock()
		end, waiting := gu.pending[owner]
		gu.mu.Unlock()
		if !waiting {
			return nil
		}
		err := gu.tagAll(ctx, gu.changes(owner, end.live))
		if err == nil && gu.unsettled(end.live) {
			_, err = gu.resolveSwitches(ctx, end.live, end.known)
		}
		if gu.Health.Set("layers of "+owner, alarm.Layers.If(err, alarm.About{UUID: owner, Name: owner})); err == nil {
			gu.mu.Lock()
			delete(gu.pending, owner)
			gu.mu.Unlock()
			gu.Signals.Kick()
		}
		return err
	})
}

// Starting tags what is outstanding before a guest starts, because the start replaces holds.
func (gu *Guard) Starting(ctx context.Context, uuid string) error {
	for _, h := range gu.Holds.Where(func(h model.Hold) bool { return h.Position.Guest == uuid }) {
		gu.Ending(h.Owner, nil)
		if err := gu.Flush(ctx, h.Owner); err != nil {
			return err
		}
	}
	gu.Health.Set(unrecordedTopic(uuid))
	gu.ForgetDetached(ctx, &domain.Domain{UUID: uuid}) // the previous run may have had other disks
	return nil
}
