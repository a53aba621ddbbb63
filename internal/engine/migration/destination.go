package migration

import (
	"context"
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
)

// Destination handles incoming live migrations.
type Destination struct {
	DestinationDeps
	Arrivals *Arrivals
	// RemoveMark is Monitor.RemoveMark.
	RemoveMark func(context.Context, gate.Mark) error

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
	arrival := dst.Arrivals.of(d)
	source, err := dst.findSource(ctx, t, d, arrival)
	if err != nil {
		return nil, err
	}
	if source.host == "" { // no other host has an exclusive volume to hand over
		return nil, nil
	}
	if !dst.Remote.Configured() {
		return nil, api.Errorf(api.KindUnsupported, "its volumes are held by %s, but %s", source.host, executor.ErrNoPeers)
	}
	if err := dst.awaitEnded(ctx, t); err != nil {
		return nil, err
	}

	dst.History.Refresh(ctx)
	record := dst.History.Begin(model.SideDestination, t.Owner, call.Guest, source.host, "")
	defer dst.History.EndRequest(record)
	dst.History.AddStep(ctx, t.Owner, model.StepAsked, source.host)
	defer func() {
		if err != nil {
			dst.History.AddStep(ctx, t.Owner, model.StepRefused, err.Error())
		}
	}()

	awaitLocal := dst.resolveAsync(ctx, t, d, source.host, source.images)
	request := api.LendRequest{
		UUID: t.Owner, Guest: call.Guest, Attempt: record.Attempt, CopyChecked: len(arrival.Disks) > 0,
	}
	shared, err := dst.askToShare(ctx, source, request)
	here := awaitLocal()
	if here.err != nil { // it may show that the wrong host was asked
		return nil, here.err
	}
	if err != nil {
		return nil, err
	}
	if !shared.Migrating {
		dst.History.AddStep(ctx, t.Owner, model.StepNothingLent, source.host+" reports no live migration of the guest in progress")
		return nil, nil
	}

	if err := dst.notSaved(call.Guest); err != nil {
		return nil, err
	}
	if err := checkCacheModes(d, here.found, arrival, shared); err != nil {
		return nil, err
	}
	if !handoff.ValidID(shared.Grant) {
		return nil, api.Errorf(api.KindInternal, "%s returned an invalid migration grant (%q); compare 'virtlvm version' on both hosts",
			source.host, message.Clip(shared.Grant))
	}

	t.Incoming = true
	t.Grant = model.Grant{ID: shared.Grant, Peer: source.host}
	t.Observed = here.seen
	if err := dst.acquireShared(ctx, t, here.found, shared, arrival); err != nil {
		return nil, err
	}
	dst.History.AddStep(ctx, t.Owner, model.StepTaken, volumeNames(shared.Volumes))

	xml, err = domain.WithGrant(call.XML, domain.Grant{ID: shared.Grant, From: source.host})
	if err != nil {
		dst.Tracker.Abandon(context.WithoutCancel(ctx), t.Owner)
		return nil, err
	}
	return xml, nil
}

// askToShare has the source convert its locks to shared mode. Source.Share answers.
func (dst *Destination) askToShare(ctx context.Context, source foundSource, request api.LendRequest) (api.LendAnswer, error) {
	remaining := source.deadline.Sub(dst.Now())
	ctx, cancel := context.WithTimeout(ctx, remaining)
	defer cancel()

	request.Patience = max(time.Second, remaining-shareReserve)
	answer, err := api.CallLend.Do(ctx, dst.Remote.Idempotent(), source.host, request)
	if err != nil {
		return answer, api.Errorf(api.KindOf(err), "%s holds its volumes and did not share them: %s", source.host, executor.PeerMessage(err))
	}
	return answer, nil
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

// notSaved refuses an incoming guest that has a managed save image here. libvirt would resume that stale image at the
// next start, and the last-owner check would not detect it.
func (dst *Destination) notSaved(guest string) error {
	saved, err := dst.Saved(guest)
	if err != nil {
		return api.NewError(api.KindUnknown, err.Error())
	}
	if saved {
		return api.Errorf(api.KindInUse, "the guest has an outdated managed-save image on %s, "+
			"and restoring it at the next start would corrupt its disks; run %s first",
			dst.Host, api.AdviseOn(dst.Host, "virsh managedsave-remove %s", guest))
	}
	return nil
}
