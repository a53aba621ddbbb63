package activation

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"virtlvm/internal/api"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/health"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/lvm"
	"virtlvm/internal/model"
	"virtlvm/internal/store"
)

// Claimer activates and converts volumes in VGs that use claims.
type Claimer struct {
	ClaimerDeps

	mu       sync.Mutex
	claiming map[hold.Key]bool // holds for which the members are being queried
}

// ClaimerDeps lists the dependencies of Claimer.
type ClaimerDeps struct {
	*env.Env
	Holds        *hold.Table
	Health       *health.Board
	Queues       *executor.Queues
	Executor     *executor.Executor
	Scope        *locking.Scope
	ClaimBackend *locking.ClaimBackend
	Observer     *inventory.Observer
	Boot         *inventory.Boot
	Verifier     *Verifier
	Reconciler   *Reconciler
	Acquirer     *Acquirer
}

// NewClaimer returns an initialized Claimer.
func NewClaimer(d ClaimerDeps) *Claimer {
	return &Claimer{ClaimerDeps: d, claiming: map[hold.Key]bool{}}
}

// acquire is acquire in a VG without lvmlockd: the intent is published, the other
// members are asked, and only then is anything activated. The VG's turn is not held while
// they are asked; what they say stays true as long as the holds stay published.
func (cm *Claimer) acquire(ctx context.Context, t Request, vg string, needs []model.Need) ([]Acquired, error) {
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

// beginClaim refuses to claim a volume a second time for the same owner while the others
// are asked for the first time: each would take the other's hold for one that was there
// before, and bring it back when it is refused itself.
func (cm *Claimer) beginClaim(owner string, needs []model.Need) (unlock func(), err error) {
	cm.mu.Lock()
	defer cm.mu.Unlock()
	for _, n := range needs {
		if cm.claiming[hold.Key{Owner: owner, Volume: n.Volume.ID}] {
			return nil, api.NewError(api.KindInUse, fmt.Sprintf("%s is being claimed on this host already, and the others have not answered yet; try again", n.Volume.Name()))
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

// beingClaimed: the others are being asked for one of the holds.
func (cm *Claimer) beingClaimed(holds []model.Hold) bool {
	cm.mu.Lock()
	defer cm.mu.Unlock()
	return slices.ContainsFunc(holds, func(h model.Hold) bool { return cm.claiming[hold.KeyOf(h)] })
}

// publish writes the intents: from here on who asks this host is told of them.
func (cm *Claimer) publish(ctx context.Context, t Request, vg string, needs []model.Need) ([]Acquired, error) {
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

// activateGranted activates what the others have granted, refreshed and verified.
func (cm *Claimer) activateGranted(ctx context.Context, vg string, all []Acquired) error {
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

// recordClaims notes what the others have granted. Each hold must still be the one that they were
// asked for.
func (cm *Claimer) recordClaims(asked []model.Hold) (change store.HoldChange, err error) {
	change = cm.Holds.Update(func(tx *hold.Tx) {
		for _, h := range asked {
			now, ok := tx.Get(h.Owner, h.Volume)
			if !ok || now.Phase != h.Phase || now.Since != h.Since || now.Wanted() != h.Wanted() {
				err = api.NewError(api.KindInUse, fmt.Sprintf("%s was given up on this host while the others were asked; try again", h.Name))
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

// activateClaimed activates volumes whose claim is written, or refreshes those that are
// active: their devices may be older than the metadata. It is called with the VG's turn.
func (cm *Claimer) activateClaimed(ctx context.Context, mode model.LockMode, vols []model.Volume, before inventory.Observation, need executor.Journalling) error {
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
		e, err := cm.Executor.Begin(ctx, "activate", lvm.ActivateLocalCmd(model.Names(off)...), off, store.HoldChange{}, need)
		if err != nil {
			return err
		}
		return cm.Verifier.verify(ctx, e, mode, off)
	}
	return nil
}

// converge is what ensureOn is for VGs with locks. What needs no word of the others is
// done: a claim is weakened, or a device that has gone under a claim is made again. The rest
// waits for claimDue, which asks without the VG's turn.
func (cm *Claimer) converge(ctx context.Context, jobs []target, now *inventory.Observation) *inventory.Observation {
	var weak []model.Hold
	var off []target
	for _, j := range jobs {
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
			cm.Log.Error("cannot weaken a claim", "err", err)
		}
		now = nil
	}
	if vols := cm.Reconciler.currentNames(ctx, off); len(vols) > 0 {
		// For the row alone: the look after it tells.
		if err := cm.activateClaimed(ctx, off[0].want, vols, inventory.Observation{}, executor.BestEffort); err != nil {
			cm.Health.SetFailure(vols, err)
		}
		now = nil
	}
	return now
}

// overclaimed are the holds that claim more than they want.
func overclaimed(holds []model.Hold) []model.Hold {
	return slices.DeleteFunc(slices.Clone(holds), func(h model.Hold) bool {
		return h.Phase == model.PhaseEnding || h.Wanted().Covers(h.Claim)
	})
}

// ClaimVGs are the VGs without lvmlockd in which something is held.
func (cm *Claimer) ClaimVGs() []string {
	return slices.DeleteFunc(cm.Holds.VGs(""), func(vg string) bool { return !cm.Scope.Claimed(vg) || !cm.Settings().Scope(vg) })
}

// ClaimDue asks for what running guests need in a VG without lvmlockd and have not: what
// came by a migration is wanted exclusively when that has ended, and a guest may run that
// had not asked. No lock is held meanwhile.
func (cm *Claimer) ClaimDue(ctx context.Context, vg string) {
	now, err := cm.Observer.Observe(ctx)
	if err != nil {
		return // the ensure loop reports it
	}
	var due []target
	var intents []locking.Intent
	for _, j := range cm.Reconciler.targets(vg, now) {
		if j.want != model.ModeOff && j.due() && !j.have.Lock.Covers(j.want) && !cm.beingClaimed(j.holds) {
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
			continue // the next look asks again
		}
		cm.Holds.Persist(ctx, change)
	}
	cm.Reconciler.reconcileLocked(ctx, vg)
}

// withdraw ends an operator's intent that a daemon which has died left behind, when it is
// refused: nobody waits for it any more, and those of two hosts would refuse each other for
// ever.
func (cm *Claimer) withdraw(ctx context.Context, j target) {
	if j.have.Active {
		return
	}
	cm.Holds.ApplyWhere(ctx, hold.Release, func(h model.Hold) bool {
		return h.Volume == j.volume.ID && h.Owner == model.OwnerOperator && h.Claim == ""
	})
}

// share is share in a VG without lvmlockd: what is lent is claimed shared.
func (cm *Claimer) share(ctx context.Context, lent []model.Hold) error {
	change, err := cm.recordClaims(lent)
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
	for _, h := range lent {
		if a := now.OfHold(h); !a.Is(model.ModeSH) {
			return api.NewError(api.KindLocking, fmt.Sprintf("%s cannot be lent: it is %s on %s", h.Name, a, cm.Host))
		}
	}
	return nil
}
