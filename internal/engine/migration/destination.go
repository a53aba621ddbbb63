package migration

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/handoff"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/lifecycle"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/engine/message"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gate"
	"virtlvm/internal/libvirt/running"
)

// Destination handles incoming live migrations.
type Destination struct {
	DestinationDeps
	Arrivals *Arrivals

	mu        sync.Mutex
	confirmed map[string]int64 // by guest UUID: uptime in ms when the source last confirmed the grant
	// handedOver has the volumes that the source also locks, by guest UUID, until the started hook.
	handedOver map[string]map[model.VolumeID]bool
}

// DestinationDeps lists the dependencies of Destination.
type DestinationDeps struct {
	*env.Env
	Signals    *env.Signals
	Holds      *hold.Table
	Remote     *executor.Remote
	Locks      *locking.Locks
	Cluster    *locking.Cluster
	Observer   *inventory.Observer
	Catalog    *inventory.Catalog
	Resolver   *inventory.Resolver
	History    *handoff.History
	Reconciler *activation.Reconciler
	Acquirer   *activation.Acquirer
	Tracker    *lifecycle.Tracker
	Guests     env.Guests
	Gate       gate.Store
	Saved      func(guest string) (bool, error)
	CheckLUNs  func(v model.Volume, writes bool) error
}

// NewDestination returns an initialized Destination.
func NewDestination(d DestinationDeps) *Destination {
	return &Destination{
		DestinationDeps: d,
		Arrivals:        &Arrivals{gate: d.Gate},
		confirmed:       map[string]int64{},
		handedOver:      map[string]map[model.VolumeID]bool{},
	}
}

// Incoming decides the migrate hook. It asks the source to share the guest's volumes, acquires them shared, and adds
// the grant to the domain XML, which identifies the migration's prepare hook. For an offline migration it acquires
// nothing.
func (dst *Destination) Incoming(ctx context.Context, t activation.Request, call api.HookCall, d *domain.Domain) (xml []byte, err error) {
	began, arrival := dst.Now(), dst.Arrivals.of(d)
	var found []inventory.Image
	source := dst.guessSource(ctx, t, d)
	if source == "" {
		if found, err = dst.Resolver.Next(ctx, dst.Resolver.Walks(d)); err == nil {
			err = dst.Resolver.AwaitStorage(ctx, found)
		}
		if err != nil {
			return nil, err
		}
		if dst.Uptime() < inventory.BootWindow {
			began = dst.Now() // the hook extends its deadline by the boot wait too
		}
	}
	asking, done := context.WithTimeout(ctx, shareTimeout-dst.Now().Sub(began))
	defer done()
	if source == "" {
		source, err = dst.awaitSource(ctx, t, found)
		if err != nil && !errors.Is(err, locking.ErrUnreadable) {
			return nil, err
		}
		if source == "" {
			source = arrival.From
		}
		if source == "" {
			source = dst.runsElsewhere(asking, t.Owner, slices.DeleteFunc(slices.Clone(found), arrival.provides))
		}
		if source == "" {
			return nil, err
		}
	}
	if !dst.Remote.Configured() {
		return nil, api.Errorf(api.KindUnsupported, "its volumes are held by %s, but %s", source, executor.ErrNoPeers)
	}
	if err := dst.awaitEnded(ctx, t); err != nil {
		return nil, err
	}
	dst.History.Refresh(ctx)
	s := dst.History.Begin(model.SideDestination, t.Owner, call.Guest, source, "")
	defer dst.History.EndRequest(s)
	dst.History.AddStep(ctx, t.Owner, model.StepAsked, source)
	defer func() {
		if err != nil {
			dst.History.AddStep(ctx, t.Owner, model.StepRefused, err.Error())
		}
	}()
	wait := dst.resolveAsync(ctx, t, d, source, found)
	shared, err := api.CallLend.Do(asking, dst.Remote.Idempotent(), source, api.LendRequest{
		UUID: t.Owner, Guest: call.Guest, Attempt: s.Attempt, VerifiesCopy: true, Extends: true, CopyChecked: len(arrival.Disks) > 0,
		Patience: max(time.Second, shareTimeout-dst.Now().Sub(began)-shareReserve),
	})
	here := wait()
	if here.err != nil {
		return nil, here.err
	}
	if err != nil {
		return nil, api.Errorf(api.KindOf(err), "%s holds its volumes and did not share them: %s", source, executor.PeerMessage(err))
	}
	if !shared.Migrating {
		dst.History.AddStep(ctx, t.Owner, model.StepNothingLent, source+" reports no live migration of the guest in progress")
		return nil, nil
	}
	if err := dst.notSaved(call.Guest); err != nil {
		return nil, err
	}
	if err := checkCacheModes(d, here.found, arrival); err != nil {
		return nil, err
	}
	if !handoff.ValidID(shared.Grant) {
		return nil, api.Errorf(api.KindInternal, "%s returned an invalid migration grant (%q); compare 'virtlvm version' on both hosts", source, message.Clip(shared.Grant))
	}
	t.Incoming, t.Grant, t.Observed = true, model.Grant{ID: shared.Grant, Peer: source}, here.seen
	if err := dst.acquireShared(ctx, t, here.found, shared, arrival); err != nil {
		return nil, err
	}
	dst.History.AddStep(ctx, t.Owner, model.StepTaken, volumeNames(shared.Volumes))
	xml, err = domain.WithGrant(call.XML, domain.Grant{ID: shared.Grant, From: source})
	if err != nil {
		dst.Tracker.Abandon(context.WithoutCancel(ctx), t.Owner)
		return nil, err
	}
	return xml, nil
}

// The timeouts are nested within the hook's minute, so that the side that knows the obstacle reports it first.
const (
	// settleTimeout bounds the wait for the cleanup of an earlier migration.
	settleTimeout = 30 * time.Second
	// shareTimeout bounds the source's answer and leaves time to acquire the volumes.
	shareTimeout = 45 * time.Second
	// shareReserve is the part of shareTimeout that is reserved for delivering a refusal.
	shareReserve = 5 * time.Second
)

// awaitEnded waits for the release of a guest's earlier holds, after a migration in the other direction or a failed
// attempt.
func (dst *Destination) awaitEnded(ctx context.Context, t activation.Request) error {
	for end := dst.Now().Add(settleTimeout); ; {
		dst.Tracker.Sync(ctx, t.Owner)
		dst.endGone(ctx, t.Owner)
		dst.endUnprepared(ctx, t.Owner)
		dst.checkIncoming(ctx, t.Owner)
		dst.Reconciler.ReconcileOwner(ctx, t.Owner)
		left := dst.Holds.HoldsBy(t.Owner)
		if len(left) == 0 {
			return nil
		}
		if !dst.Retry(ctx, end, time.Second) {
			return api.Errorf(api.KindInUse, "%s still has an earlier hold (%s) on this host; see 'virtlvm status' and try again", left[0].Name, left[0].Phase)
		}
	}
}

// endGone releases the holds of a guest whose QEMU has exited. Tracker.Sync skips them during the current decision.
func (dst *Destination) endGone(ctx context.Context, uuid string) {
	snap, err := dst.Guests.Observe()
	if err != nil || snap.Liveness(uuid, "") != running.Gone {
		return
	}
	if !dst.Tracker.Stopping(uuid) {
		dst.Holds.ApplyWhere(ctx, hold.Release, func(h model.Hold) bool { return h.Owner == uuid && h.Attempt.Seen })
	}
}

// endUnprepared releases the holds of an earlier migrate hook without a prepare hook. libvirt calls them in sequence,
// so that migration was abandoned.
func (dst *Destination) endUnprepared(ctx context.Context, uuid string) {
	if snap, err := dst.Guests.Observe(); err != nil || snap.Liveness(uuid, "") != running.Gone {
		return
	}
	dst.Holds.ApplyWhere(ctx, hold.Release, func(h model.Hold) bool {
		return h.Owner == uuid && hold.StateOf(h) == hold.IncomingReserved
	})
}

// acquireShared acquires all volumes that the source shares, or their replacements, or none.
func (dst *Destination) acquireShared(ctx context.Context, t activation.Request, found []inventory.Image, shared api.LendAnswer, arrival Arrival) error {
	needs, err := dst.arrivalNeeds(ctx, arrival, found)
	if err != nil {
		return err
	}
	offered := map[model.VolumeID]bool{}
	// The volumes in the domain XML are already resolved.
	byName := map[string]model.Volume{}
	for _, f := range found {
		if f.Managed {
			byName[f.Need.Volume.Name()] = f.Need.Volume
		}
	}
	for _, l := range shared.Volumes {
		if slices.Contains(arrival.Replaced, model.VolumeID{VG: l.VGUUID, LV: l.LVUUID}) {
			continue
		}
		v, known := byName[l.Name]
		if !known {
			if v, err = dst.Catalog.ResolveName(ctx, l.Name); err != nil {
				return api.Errorf(api.KindOf(err), "a volume of the guest is unavailable on the destination host: %v", err)
			}
		}
		need, err := sharedNeed(v, l)
		if err != nil {
			return err
		}
		offered[need.Volume.ID] = true
		needs = append(needs, need)
	}
	for _, f := range found {
		if f.Managed && !offered[f.Need.Volume.ID] && !arrival.provides(f) {
			return api.Errorf(api.KindHeld, "the definition of %s refers to %s, but the guest does not use that volume on %s", message.Quote(t.Guest), f.Need.Volume.Name(), t.Grant.Peer)
		}
	}
	for _, n := range needs { // LVM may activate a volume whose writes would then fail
		if err := dst.CheckLUNs(n.Volume, n.Role.Writes()); err != nil {
			return api.Errorf(api.KindLocking, "%s cannot run the guest: %v; see 'virtlvm status' on that host", dst.Host, err)
		}
	}
	dst.mu.Lock()
	dst.handedOver[t.Owner] = offered
	dst.mu.Unlock()
	return dst.acquireAll(ctx, t, needs)
}

// acquireAll acquires volumes in any number of VGs, all or none.
func (dst *Destination) acquireAll(ctx context.Context, t activation.Request, needs []model.Need) error {
	byVG := map[string][]model.Need{}
	for _, n := range needs {
		byVG[n.Volume.VG] = append(byVG[n.Volume.VG], n)
	}
	var all []activation.Acquired
	for _, vg := range slices.Sorted(maps.Keys(byVG)) {
		got, err := dst.Acquirer.Acquire(ctx, t, vg, byVG[vg])
		if err != nil {
			dst.Acquirer.Rollback(context.WithoutCancel(ctx), all)
			return err
		}
		all = append(all, got...)
	}
	return nil
}

// sharedNeed returns the need for a volume that the source shares, after verifying its UUIDs and role.
func sharedNeed(v model.Volume, l api.LentVolume) (model.Need, error) {
	if v.ID != (model.VolumeID{VG: l.VGUUID, LV: l.LVUUID}) {
		return model.Need{}, api.Errorf(api.KindLocking, "%s is a different volume on this host (UUID %s) than on the source host (UUID %s)", l.Name, v.ID.LV, l.LVUUID)
	}
	role := model.Role(l.Role)
	switch role {
	case model.RoleWritable, model.RoleShareable, model.RoleReadOnly, model.RoleBacking, model.RoleMirror:
	default:
		return model.Need{}, api.Errorf(api.KindUnsupported, "the source host uses %s in role %q, which this version does not support", l.Name, l.Role)
	}
	return model.Need{Volume: v, Role: role}, nil
}

// Prepare decides the prepare hook of a guest with incoming holds. The domain must carry the grant, because any other
// start would run the guest on two hosts. If the source no longer confirms the grant, the holds are released and the
// call is an ordinary start.
func (dst *Destination) Prepare(ctx context.Context, t activation.Request, call api.HookCall) (isMigration bool, err error) {
	grant := model.Grant{}
	for _, h := range dst.Holds.HoldsBy(t.Owner) {
		if h.Phase == model.PhaseIncoming {
			grant = h.Grant
		}
	}
	if grant.ID == "" {
		return dst.prepareArrival(ctx, t, call)
	}
	dst.Arrivals.ForgetArrival(t.Owner)
	carried, ok, err := domain.GrantOf(call.XML)
	if err != nil {
		return false, err
	}
	if !ok || carried.ID != grant.ID {
		return false, api.Errorf(api.KindHeld, "guest %s is being migrated to this host from %s; wait for the migration to finish (if the migration itself fails with this error, another hook in /etc/libvirt/hooks/qemu.d removed the virtlvm grant from the domain XML)", message.Quote(t.Guest), grant.Peer)
	}
	// Allow a busy source more than the default timeout.
	asking, done := context.WithTimeout(ctx, settleTimeout)
	defer done()
	answer, err := dst.askGrant(asking, t.Owner, grant, true)
	if err != nil {
		err = api.Errorf(api.KindUnknown, "%s did not confirm that the migration is still in progress: %v", grant.Peer, err)
		dst.History.AddStep(ctx, t.Owner, model.StepFailed, err.Error())
		return false, err
	}
	if !answer.Good {
		dst.History.AddStep(ctx, t.Owner, model.StepDenied, answer.Reason)
		dst.Tracker.Abandon(context.WithoutCancel(ctx), t.Owner)
		return false, nil
	}
	if err := dst.expectArrival(t.Owner, grant); err != nil {
		return false, err
	}
	dst.History.AddStep(ctx, t.Owner, model.StepConfirmed, "")
	dst.setAttempt(t)
	return true, nil
}

// askGrant asks the source whether a migration is still in progress. prepare is set for the hook.
func (dst *Destination) askGrant(ctx context.Context, uuid string, grant model.Grant, prepare bool) (api.GrantAnswer, error) {
	return api.CallGrant.Do(ctx, dst.Remote.Idempotent(), grant.Peer, api.GrantQuery{UUID: uuid, Grant: grant.ID, Prepare: prepare})
}

// setAttempt binds the incoming holds to their prepare hook.
func (dst *Destination) setAttempt(t activation.Request) {
	dst.Holds.Update(func(tx *hold.Tx) { // journalled with the verdict
		for h := range tx.All() {
			if h.Owner == t.Owner {
				h.Attempt = t.Attempt
				tx.Apply(hold.Prepare, h)
			}
		}
	})
}

// incomingTimeout is how long reserved holds await the prepare hook after the source's last confirmation.
const incomingTimeout = 60 * time.Second

// checkIncoming releases reserved holds if the source reports the end of the migration or stays unreachable.
func (dst *Destination) checkIncoming(ctx context.Context, uuid string) {
	var held *model.Hold
	for h := range dst.Holds.All() {
		if h.Owner == uuid && hold.StateOf(h) == hold.IncomingReserved && h.Attempt.AnsweredMillis > 0 {
			held = &h
		}
	}
	if held == nil {
		return
	}
	short, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	answer, err := dst.askGrant(short, uuid, held.Grant, false)
	if err == nil && answer.Good {
		dst.setConfirmed(uuid)
		return
	}
	if err != nil && dst.UptimeMillis()-max(held.Attempt.AnsweredMillis, dst.confirmedAt(uuid)) < incomingTimeout.Milliseconds() {
		return
	}
	dst.Log.Info("released the volumes of an abandoned migration", "guest", held.Guest, "from", held.Grant.Peer, "source_reason", answer.Reason, "err", err)
	why := "libvirt did not continue the migration: " + answer.Reason
	if err != nil {
		why = fmt.Sprintf("libvirt did not continue the migration: %v", err)
	}
	dst.History.AddStep(ctx, uuid, model.StepFailed, why)
	dst.Holds.ApplyWhere(ctx, hold.Release, func(h model.Hold) bool {
		return h.Owner == uuid && h.Grant == held.Grant && hold.StateOf(h) == hold.IncomingReserved
	})
	dst.Signals.Kick()
}

func (dst *Destination) setConfirmed(uuid string) {
	dst.mu.Lock()
	defer dst.mu.Unlock()
	dst.confirmed[uuid] = dst.UptimeMillis()
}

func (dst *Destination) confirmedAt(uuid string) int64 {
	dst.mu.Lock()
	defer dst.mu.Unlock()
	return dst.confirmed[uuid]
}

// pruneConfirmed drops the confirmations of guests that are no longer incoming.
func (dst *Destination) pruneConfirmed(incoming map[string]bool) {
	dst.mu.Lock()
	defer dst.mu.Unlock()
	maps.DeleteFunc(dst.confirmed, func(uuid string, _ int64) bool { return !incoming[uuid] })
}

// notSaved refuses an incoming guest that has a managed save image here. libvirt would resume that stale image at the
// next start, and the last-owner check would not detect it.
func (dst *Destination) notSaved(guest string) error {
	if dst.Saved == nil {
		return nil
	}
	saved, err := dst.Saved(guest)
	if err != nil {
		return api.NewError(api.KindUnknown, err.Error())
	}
	if saved {
		return api.Errorf(api.KindInUse,
			"the guest has an outdated managed-save image on %s, and restoring it at the next start would corrupt its disks; run 'virsh managedsave-remove %s' on %s first",
			dst.Host, message.Quote(guest), dst.Host)
	}
	return nil
}
