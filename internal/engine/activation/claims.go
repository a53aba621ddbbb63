package activation

import (
	"context"
	"slices"
	"sync"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/health"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/journal"
	"virtlvm/internal/san/lvm"
)

// ClaimProtocol activates and converts volumes in VGs that use claims.
type ClaimProtocol struct {
	ClaimProtocolDeps

	mu       sync.Mutex
	claiming map[hold.Key]bool // holds for which the members are being queried
}

// ClaimProtocolDeps lists the dependencies of ClaimProtocol.
type ClaimProtocolDeps struct {
	*env.Env
	Holds        *hold.Table
	Health       *health.Board
	Queues       *executor.Queues
	Executor     *executor.Executor
	ClaimBackend *locking.ClaimBackend
	Observer     *inventory.Observer
	Boot         *inventory.Boot
	Verifier     *Verifier
	Reconciler   *Reconciler
	Acquirer     *Acquirer
}

// NewClaimProtocol returns an initialized ClaimProtocol.
func NewClaimProtocol(d ClaimProtocolDeps) *ClaimProtocol {
	return &ClaimProtocol{ClaimProtocolDeps: d, claiming: map[hold.Key]bool{}}
}

// acquire publishes the intent, queries the other members, and only then activates. The VG lock is not held during the
// query; the answers remain valid while the holds are published.
func (cm *ClaimProtocol) acquire(ctx context.Context, t Request, vg string, needs []model.Need) ([]Acquired, error) {
	unlock, err := cm.beginClaim(t.Owner, needs)
	if err != nil {
		return nil, err
	}
	defer unlock()
	all, err := cm.publish(ctx, t, vg, needs)
	if err != nil {
		return nil, err
	}
	intents := make([]locking.Intent, 0, len(all))
	for _, t := range all {
		intents = append(intents, locking.Intent{Volume: t.volume, Mode: t.hold.Wanted()})
	}
	refused, err := cm.ClaimBackend.Request(ctx, vg, intents, true)
	for err != nil && executor.Unreachable(err) && !t.Incoming && cm.Boot.RetryAutostart(ctx) {
		refused, err = cm.ClaimBackend.Request(ctx, vg, intents, true)
	}
	for _, t := range all {
		if err == nil {
			err = refused[t.volume.ID]
		}
	}
	if err == nil {
		err = cm.activateGranted(ctx, vg, all)
	}
	if err != nil {
		cm.Acquirer.Rollback(context.WithoutCancel(ctx), all)
		return nil, err
	}
	return all, nil
}

// beginClaim refuses a concurrent claim of the same owner on the same volume. Each would treat the other's hold as
// pre-existing and restore it on rollback.
func (cm *ClaimProtocol) beginClaim(owner string, needs []model.Need) (unlock func(), err error) {
	cm.mu.Lock()
	defer cm.mu.Unlock()
	for _, n := range needs {
		if cm.claiming[hold.Key{Owner: owner, Volume: n.Volume.ID}] {
			return nil, api.Errorf(api.KindInUse, "another claim for %s on this host is still waiting for the other members; try again", n.Volume.Name())
		}
	}
	for _, n := range needs {
		cm.claiming[hold.Key{Owner: owner, Volume: n.Volume.ID}] = true
	}
	return func() {
		cm.mu.Lock()
		defer cm.mu.Unlock()
		for _, n := range needs {
			delete(cm.claiming, hold.Key{Owner: owner, Volume: n.Volume.ID})
		}
	}, nil
}

// beingClaimed reports whether the members are being queried for one of the holds.
func (cm *ClaimProtocol) beingClaimed(holds []model.Hold) bool {
	cm.mu.Lock()
	defer cm.mu.Unlock()
	return slices.ContainsFunc(holds, func(h model.Hold) bool { return cm.claiming[hold.KeyOf(h)] })
}

// publish journals the intents, which makes them visible to other members.
func (cm *ClaimProtocol) publish(ctx context.Context, t Request, vg string, needs []model.Need) ([]Acquired, error) {
	unlock, err := cm.Queues.Lock(ctx, vg)
	if err != nil {
		return nil, err
	}
	defer unlock()
	ctx = context.WithoutCancel(ctx)
	before, err := cm.Observer.Observe(ctx)
	if err != nil {
		return nil, err
	}
	all, change, err := cm.Acquirer.admit(ctx, t, vg, needs, before)
	if err != nil {
		return nil, err
	}
	if err := cm.Holds.Write(ctx, change); err != nil {
		cm.Acquirer.undo(ctx, vg, all)
		return nil, err
	}
	return all, nil
}

// activateGranted activates, refreshes and verifies the volumes that the members have granted.
func (cm *ClaimProtocol) activateGranted(ctx context.Context, vg string, all []Acquired) error {
	unlock, err := cm.Queues.Lock(ctx, vg)
	if err != nil {
		return err
	}
	defer unlock()
	ctx = context.WithoutCancel(ctx)
	before, err := cm.Observer.Observe(ctx)
	if err != nil {
		return err
	}
	holds := make([]model.Hold, 0, len(all))
	vols := map[model.LockMode][]model.Volume{}
	for _, t := range all {
		holds = append(holds, t.hold)
		mode := t.hold.Wanted().Max(before.OfVolume(t.volume).Lock)
		vols[mode] = append(vols[mode], t.volume)
	}
	change, err := cm.recordClaims(holds)
	if err != nil {
		return err
	}
	if err := cm.Holds.Write(ctx, change); err != nil {
		return err
	}
	for _, mode := range []model.LockMode{model.ModeEX, model.ModeSH} {
		if err := cm.activateClaimed(ctx, mode, vols[mode], before, executor.Journalled); err != nil {
			return err
		}
	}
	return nil
}

// recordClaims stores the granted modes. It fails if a hold has changed since the query.
func (cm *ClaimProtocol) recordClaims(asked []model.Hold) (change journal.HoldChange, err error) {
	change = cm.Holds.Update(func(tx *hold.Tx) {
		for _, h := range asked {
			now, ok := tx.Get(h.Owner, h.Volume)
			isUnchanged := now.Phase == h.Phase && now.Since == h.Since && now.Wanted() == h.Wanted()
			if !ok || !isUnchanged {
				err = api.Errorf(api.KindInUse, "%s was released on this host while its claim was pending; try again", h.Name)
				return
			}
		}
		for _, h := range asked {
			if now, _ := tx.Get(h.Owner, h.Volume); now.Claim != now.Wanted() {
				now.Claim = now.Wanted()
				tx.Amend(now)
			}
		}
	})
	return change, err
}

// activateClaimed activates volumes whose claim is journalled, and refreshes those that are already active, because
// their devices may predate the metadata. The caller holds the VG lock.
func (cm *ClaimProtocol) activateClaimed(ctx context.Context, mode model.LockMode, vols []model.Volume, before inventory.Observation, need executor.Journalling) error {
	var off, on []model.Volume
	for _, v := range vols {
		if before.OfVolume(v).Active {
			on = append(on, v)
		} else {
			off = append(off, v)
		}
	}
	if len(on) > 0 {
		if err := cm.Verifier.refresh(ctx, mode, on, need); err != nil {
			return err
		}
	}
	if len(off) > 0 {
		e, err := cm.Executor.Begin(ctx, "activate", lvm.ActivateLocalCmd(model.Names(off)...), off, journal.HoldChange{}, need)
		if err != nil {
			return err
		}
		return cm.Verifier.verify(ctx, e, mode, off)
	}
	return nil
}

// converge does what needs no consent: it downgrades claims and recreates missing devices. Upgrades are left to
// Negotiate.
func (cm *ClaimProtocol) converge(ctx context.Context, _ model.LockMode, targets []target, now *inventory.Observation) *inventory.Observation {
	var weak []model.Hold
	var off []target
	for _, j := range targets {
		if !j.have.Lock.Covers(j.want) {
			continue
		}
		weak = append(weak, overclaimed(j.holds)...)
		if !j.have.Active {
			off = append(off, j)
		}
	}
	if len(weak) > 0 {
		change, err := cm.recordClaims(weak)
		if err == nil {
			err = cm.Holds.Write(ctx, change)
		}
		if err != nil {
			cm.Log.Error("cannot downgrade a claim", "err", err)
		}
		now = nil
	}
	if vols := cm.Reconciler.currentNames(ctx, off); len(vols) > 0 {
		// The mode affects only the journal row; the next observation decides.
		if err := cm.activateClaimed(ctx, off[0].want, vols, inventory.Observation{}, executor.BestEffort); err != nil {
			cm.Health.SetFailure(vols, err)
		}
		now = nil
	}
	return now
}

// overclaimed returns the holds that claim a stronger mode than they want.
func overclaimed(holds []model.Hold) []model.Hold {
	return slices.DeleteFunc(slices.Clone(holds), func(h model.Hold) bool {
		return h.Phase == model.PhaseEnding || h.Wanted().Covers(h.Claim)
	})
}

// Negotiate claims what running guests still lack: exclusive access after a migration, and the volumes of adopted
// guests.
func (cm *ClaimProtocol) Negotiate(ctx context.Context, vg string) {
	if !cm.Settings().Scope(vg) {
		return
	}
	now, err := cm.Observer.Observe(ctx)
	if err != nil {
		return // reconciliation reports it
	}
	var due []target
	var intents []locking.Intent
	for _, j := range cm.Reconciler.targets(vg, now) {
		lacksClaim := j.want != model.ModeOff && !j.have.Lock.Covers(j.want)
		if lacksClaim && j.due() && !cm.beingClaimed(j.holds) {
			due = append(due, j)
			intents = append(intents, locking.Intent{Volume: j.volume, Mode: j.want})
		}
	}
	if len(due) == 0 {
		return
	}
	refused, err := cm.ClaimBackend.Request(ctx, vg, intents, false)
	if err != nil {
		for _, j := range due {
			cm.Health.SetFailure([]model.Volume{j.volume}, err)
		}
		return
	}
	unlock, err := cm.Queues.Lock(ctx, vg)
	if err != nil {
		return
	}
	defer unlock()
	ctx = context.WithoutCancel(ctx)
	for _, j := range due {
		if err := refused[j.volume.ID]; err != nil {
			cm.Health.SetFailure([]model.Volume{j.volume}, err)
			cm.withdraw(ctx, j)
			continue
		}
		change, err := cm.recordClaims(slices.DeleteFunc(j.holds, func(h model.Hold) bool { return h.Phase == model.PhaseEnding }))
		if err != nil {
			continue // the next pass retries
		}
		cm.Holds.Persist(ctx, change)
	}
	cm.Reconciler.reconcileLocked(ctx, vg)
}

// withdraw releases a refused operator intent that a crashed daemon left behind. Such intents on two hosts would
// otherwise block each other indefinitely.
func (cm *ClaimProtocol) withdraw(ctx context.Context, j target) {
	if j.have.Active {
		return
	}
	cm.Holds.ApplyWhere(ctx, hold.Release, func(h model.Hold) bool {
		return h.Volume == j.volume.ID && h.Owner == model.OwnerOperator && h.Claim == ""
	})
}

// share downgrades the claims of a migrating guest to shared.
func (cm *ClaimProtocol) share(ctx context.Context, vg string, holds []model.Hold, _ *inventory.Observation, pending *journal.HoldChange) error {
	unlock, err := cm.Queues.Lock(ctx, vg)
	if err != nil {
		return err
	}
	defer unlock()
	if err := cm.Holds.Write(ctx, *pending); err != nil {
		return err
	}
	*pending = journal.HoldChange{}
	change, err := cm.recordClaims(holds)
	if err != nil {
		return err
	}
	if len(change.Put) > 0 {
		if err := cm.Holds.Write(ctx, change); err != nil {
			return err
		}
	}
	now, err := cm.Observer.Observe(ctx)
	if err != nil {
		return err
	}
	for _, h := range holds {
		if a := now.OfHold(h); !a.Is(model.ModeSH) {
			return api.Errorf(api.KindLocking, "cannot convert %s to shared mode: its state is %s on %s", h.Name, a, cm.Host)
		}
	}
	return nil
}

// restoreModes has nothing to do, because a claim is restored with its hold.
func (cm *ClaimProtocol) restoreModes(context.Context, []Acquired) {}
