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
	"virtlvm/internal/domain"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/handoff"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/lifecycle"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/engine/message"
	"virtlvm/internal/guests"
	"virtlvm/internal/model"
)

// Destination handles incoming live migrations.
type Destination struct {
	DestinationDeps

	mu        sync.Mutex
	confirmed map[string]int64 // by guest UUID: uptime in ms when the source last confirmed the grant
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
	Leases     env.Leases
	Guests     env.Guests
	Saved      func(guest string) (bool, error)
}

// NewDestination returns an initialized Destination.
func NewDestination(d DestinationDeps) *Destination {
	return &Destination{DestinationDeps: d, confirmed: map[string]int64{}}
}

// Incoming decides the `migrate` hook, which libvirt calls on the destination alone. Where
// another host holds the guest's volumes it is asked to lend them; then they are taken
// shared, and the domain gets the grant, by which the `prepare` of this migration is told
// from that of a plain start. Where nobody holds them, or the source says that no live
// migration is under way, only a definition is being copied: nothing is taken.
func (dst *Destination) Incoming(ctx context.Context, t activation.Request, call api.HookCall, d *domain.Domain) (xml []byte, err error) {
	began := dst.Now()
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
			began = dst.Now() // it may have waited for minutes, and the hook waits as much longer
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
			source = dst.runsElsewhere(asking, t.Owner, found)
		}
		if source == "" {
			return nil, err
		}
	}
	if !dst.Remote.Configured() {
		return nil, api.NewError(api.KindUnsupported, fmt.Sprintf("its volumes are held by %s, and %s", source, executor.ErrNoPeers))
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
	var lent api.LendAnswer
	wait := dst.resolveAsync(ctx, t, d, source, found)
	err = dst.Remote.CallIdempotent(asking, source, api.RoutePeerLend, api.LendRequest{
		UUID: t.Owner, Guest: call.Guest, Attempt: s.Attempt,
		Patience: max(time.Second, shareTimeout-dst.Now().Sub(began)-shareReserve),
	}, &lent)
	here := wait()
	if here.err != nil {
		return nil, here.err
	}
	if err != nil {
		return nil, api.NewError(api.KindOf(err), fmt.Sprintf("%s holds its volumes and does not lend them: %s", source, executor.PeerMessage(err)))
	}
	if !lent.Migrating {
		dst.History.AddStep(ctx, t.Owner, model.StepNothingLent, source+" says that no live migration of it is under way")
		return nil, nil
	}
	if err := dst.notSaved(call.Guest); err != nil {
		return nil, err
	}
	if !handoff.ValidID(lent.Grant) {
		return nil, api.NewError(api.KindInternal, fmt.Sprintf("%s lends its volumes without a grant that could be used (%q); compare `virtlvm version` on both hosts", source, message.Clip(lent.Grant)))
	}
	t.Incoming, t.Grant, t.Observed = true, model.Grant{ID: lent.Grant, Peer: source}, here.seen
	if err := dst.acquireShared(ctx, t, here.found, lent); err != nil {
		return nil, err
	}
	dst.History.AddStep(ctx, t.Owner, model.StepTaken, volumeNames(lent.Volumes))
	xml, err = domain.WithGrant(call.XML, domain.Grant{ID: lent.Grant, From: source})
	if err != nil {
		dst.Tracker.Abandon(context.WithoutCancel(ctx), t.Owner)
		return nil, err
	}
	return xml, nil
}

// Patience of a migration's beginning: who knows what is in its way says so before the one who
// waits for that gives up, at last libvirt's hook after a minute.
const (
	// settleTimeout is for what an earlier migration has left to do, on either host.
	settleTimeout = 30 * time.Second
	// shareTimeout is how long after its beginning the source may answer, which runs LVM commands
	// before; it leaves the hook time to take the volumes.
	shareTimeout = 45 * time.Second
	// shareReserve is the part of it that the source has to refuse, and to say why.
	shareReserve = 5 * time.Second
)

// awaitEnded waits while older holds of the guest are ending here: the straight way back
// after a migration, or a second try after a failed one. A guest that is incoming already
// has one migration, and there can be no other.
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
			return api.NewError(api.KindInUse, fmt.Sprintf("%s is still %s on this host from before; see 'virtlvm status' and try again", left[0].Name, left[0].Phase))
		}
	}
}

// endGone ends the holds of a guest whose QEMU was here and has gone. judge leaves them alone while a start of
// the guest is being decided, and here it is that start which waits for their end.
func (dst *Destination) endGone(ctx context.Context, uuid string) {
	snap, err := dst.Guests.Observe()
	if err != nil || snap.Liveness(uuid, "") != guests.Gone {
		return
	}
	if !dst.Tracker.Stopping(uuid) {
		dst.Holds.ApplyWhere(ctx, hold.Release, func(h model.Hold) bool { return h.Owner == uuid && h.Attempt.Seen })
	}
}

// endUnprepared ends what an earlier `migrate` of the guest has taken and no `prepare` has followed: libvirt makes
// the two one after the other, so that the one which asks now has not had the answer of that.
func (dst *Destination) endUnprepared(ctx context.Context, uuid string) {
	if snap, err := dst.Guests.Observe(); err != nil || snap.Liveness(uuid, "") != guests.Gone {
		return
	}
	dst.Holds.ApplyWhere(ctx, hold.Release, func(h model.Hold) bool {
		return h.Owner == uuid && hold.StateOf(h) == hold.IncomingReserved
	})
}

// acquireShared takes what the source lends, shared and verified, or nothing.
func (dst *Destination) acquireShared(ctx context.Context, t activation.Request, found []inventory.Image, lent api.LendAnswer) error {
	needs := map[string][]model.Need{}
	offered := map[model.VolumeID]bool{}
	// Those that the domain names have just been looked up.
	byName := map[string]model.Volume{}
	for _, f := range found {
		if f.Managed {
			byName[f.Need.Volume.Name()] = f.Need.Volume
		}
	}
	for _, l := range lent.Volumes {
		v, known := byName[l.Name]
		if !known {
			var err error
			if v, err = dst.Catalog.ResolveName(ctx, l.Name); err != nil {
				return api.NewError(api.KindOf(err), fmt.Sprintf("the source has a volume that this host has not: %v", err))
			}
		}
		need, err := sharedNeed(v, l)
		if err != nil {
			return err
		}
		offered[need.Volume.ID] = true
		needs[need.Volume.VG] = append(needs[need.Volume.VG], need)
	}
	for _, f := range found {
		if f.Managed && !offered[f.Need.Volume.ID] {
			return api.NewError(api.KindHeld, fmt.Sprintf("%s names %s, but the guest does not have it on %s", message.Quote(t.Guest), f.Need.Volume.Name(), t.Grant.Peer))
		}
	}
	var all []activation.Acquired
	for _, vg := range slices.Sorted(maps.Keys(needs)) {
		got, err := dst.Acquirer.Acquire(ctx, t, vg, needs[vg])
		if err != nil {
			dst.Acquirer.Rollback(context.WithoutCancel(ctx), all)
			return err
		}
		all = append(all, got...)
	}
	return nil
}

// sharedNeed is how a lent volume is needed on this host, where v has its name: it must have
// the same uuids.
func sharedNeed(v model.Volume, l api.LentVolume) (model.Need, error) {
	if v.ID != (model.VolumeID{VG: l.VGUUID, LV: l.LVUUID}) {
		return model.Need{}, api.NewError(api.KindLocking, fmt.Sprintf("%s is another volume on this host than on the source (uuid %s, there %s)", l.Name, v.ID.LV, l.LVUUID))
	}
	role := model.Role(l.Role)
	switch role {
	case model.RoleWritable, model.RoleShareable, model.RoleReadOnly, model.RoleBacking, model.RoleMirror:
	default:
		return model.Need{}, api.NewError(api.KindUnsupported, fmt.Sprintf("the source uses %s as %q, which this version does not know", l.Name, l.Role))
	}
	return model.Need{Volume: v, Role: role}, nil
}

// Prepare decides a `prepare` while the guest's volumes are incoming. It is the
// migration's own only if its domain carries the grant, and good only if the source says
// so now; any other start is refused, because it would run the guest twice. A grant that
// is no longer good drops the volumes, and the call is a plain start.
func (dst *Destination) Prepare(ctx context.Context, t activation.Request, call api.HookCall) (isMigration bool, err error) {
	grant := model.Grant{}
	for _, h := range dst.Holds.HoldsBy(t.Owner) {
		if h.Phase == model.PhaseIncoming {
			grant = h.Grant
		}
	}
	if grant.ID == "" {
		return false, nil
	}
	carried, ok, err := domain.GrantOf(call.XML)
	if err != nil {
		return false, err
	}
	if !ok || carried.ID != grant.ID {
		return false, api.NewError(api.KindHeld, fmt.Sprintf("guest %s is being migrated to this host from %s; wait for that to end; if it is the migration that is refused, another hook, see /etc/libvirt/hooks/qemu.d, has taken virtlvm's grant out of the domain", message.Quote(t.Guest), grant.Peer))
	}
	// A busy host may take longer than other questions are given.
	asking, done := context.WithTimeout(ctx, settleTimeout)
	defer done()
	answer, err := dst.askGrant(asking, t.Owner, grant, true)
	if err != nil {
		err = api.NewError(api.KindUnknown, fmt.Sprintf("%s cannot say whether the migration goes on: %v", grant.Peer, err))
		dst.History.AddStep(ctx, t.Owner, model.StepFailed, err.Error())
		return false, err
	}
	if !answer.Good {
		dst.History.AddStep(ctx, t.Owner, model.StepDenied, answer.Reason)
		dst.Tracker.Abandon(context.WithoutCancel(ctx), t.Owner)
		return false, nil
	}
	dst.History.AddStep(ctx, t.Owner, model.StepConfirmed, "")
	dst.setAttempt(t)
	return true, nil
}

// askGrant asks the source of a migration whether it goes on. prepare: for the hook.
func (dst *Destination) askGrant(ctx context.Context, uuid string, grant model.Grant, prepare bool) (api.GrantAnswer, error) {
	var answer api.GrantAnswer
	err := dst.Remote.CallIdempotent(ctx, grant.Peer, api.RoutePeerGrant, api.GrantQuery{UUID: uuid, Grant: grant.ID, Prepare: prepare}, &answer)
	return answer, err
}

// setAttempt ties incoming holds to the `prepare` that became of them.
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

// incomingTimeout is how long volumes that came with `migrate` wait for their `prepare`
// after the source's last sign of life.
const incomingTimeout = 60 * time.Second

// checkIncoming ends incoming holds that no `prepare` has followed, when the source says
// that the migration has ended, or says nothing for too long.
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
	dst.Log.Info("gave up volumes of a migration that did not come", "guest", held.Guest, "from", held.Grant.Peer, "source_says", answer.Reason, "err", err)
	why := "libvirt did not go on with it: " + answer.Reason
	if err != nil {
		why = fmt.Sprintf("libvirt did not go on with it: %v", err)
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

// notSaved refuses a guest that comes here running while an older self of it is saved here: libvirt keeps that image,
// and would go on with it at the next start, when this host is the last that has had the volumes.
func (dst *Destination) notSaved(guest string) error {
	if dst.Saved == nil {
		return nil
	}
	saved, err := dst.Saved(guest)
	if err != nil {
		return api.NewError(api.KindUnknown, err.Error())
	}
	if saved {
		return api.NewError(api.KindInUse, fmt.Sprintf(
			"it was saved on %s before it ran elsewhere, and would go on from there at its next start, over what it has written since: run 'virsh managedsave-remove %s' on %s first",
			dst.Host, message.Quote(guest), dst.Host))
	}
	return nil
}
