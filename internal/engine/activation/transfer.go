package activation

import (
	"context"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/message"
)

// Transfers hands unused locks from one host to another.
type Transfers struct {
	*env.Env
	Holds      *hold.Table
	Queues     *executor.Queues
	Executor   *executor.Executor
	Observer   *inventory.Observer
	Catalog    *inventory.Catalog
	Verifier   *Verifier
	Reconciler *Reconciler
	Acquirer   *Acquirer
	// CheckLockable is that of Operator.
	CheckLockable func(context.Context, model.Volume) error
}

// Release serves a peer's request to release an unused volume.
func (tf *Transfers) Release(ctx context.Context, peer string, req api.ReleaseRequest) (api.ReleaseAnswer, error) {
	return executor.PeerRequest(ctx, tf.Executor, peer, "release "+req.Volume, func(ctx context.Context) (api.ReleaseAnswer, error) {
		tf.awaitRegistry(ctx, req.LVUUID)
		return tf.ReleaseIdle(ctx, req)
	})
}

// awaitRegistry waits while the daemon itself updates a record, so that this does not fail a start on another host.
func (tf *Transfers) awaitRegistry(ctx context.Context, lv string) {
	const pause = 250 * time.Millisecond
	updating := func(h model.Hold) bool {
		return h.Volume.LV == lv && model.IsRegistry(h.Owner) && h.Phase != model.PhaseEnding
	}
	for waited := time.Duration(0); waited < releaseTimeout/2 && ctx.Err() == nil && tf.Holds.Any(updating); waited += pause {
		<-tf.After(pause)
	}
}

// ReleaseIdle releases a volume that virtlvm activated and that is unused and closed. An operator's hold is released only
// for req.Transfer. An inactive volume is not an error.
func (tf *Transfers) ReleaseIdle(ctx context.Context, req api.ReleaseRequest) (api.ReleaseAnswer, error) {
	v, err := tf.Catalog.FindByID(ctx, req.Volume, req.VGUUID, req.LVUUID)
	if err != nil {
		return api.ReleaseAnswer{}, err
	}
	unlock, err := tf.Queues.Lock(ctx, v.VG)
	if err != nil {
		return api.ReleaseAnswer{}, err
	}
	defer unlock()
	ctx = context.WithoutCancel(ctx)
	now, err := tf.Observer.Observe(ctx)
	if err == nil {
		err = now.Usable(v.VG)
	}
	if err != nil {
		return api.ReleaseAnswer{}, err
	}
	was := now.OfVolume(v)
	held, err := tf.releasable(v, was, req.Transfer)
	// Retained volumes in the same thin pool would keep the common lock.
	given := func(h model.Hold) bool {
		keepsCommonLock := h.Owner == model.OwnerRetained && h.LockLV == v.LockLV
		return keepsCommonLock || (h.Volume == v.ID && hold.Idle(h))
	}
	if err == nil && was.Is(model.ModeOff) && v.LockLV != v.ID.LV {
		tf.Holds.ApplyWhere(ctx, hold.Release, given)
		tf.Reconciler.reconcileLocked(ctx, v.VG)
	}
	if err != nil || was.Is(model.ModeOff) {
		return api.ReleaseAnswer{Mode: string(model.ModeOff)}, err
	}
	if err := tf.Verifier.MustBeClosed(ctx, v); err != nil {
		return api.ReleaseAnswer{}, err
	}
	tf.Holds.ApplyWhere(ctx, hold.Release, given)
	tf.Reconciler.reconcileLocked(ctx, v.VG)
	if now, err = tf.Observer.Observe(ctx); err == nil && !now.OfVolume(v).Is(model.ModeOff) {
		err = tf.Reconciler.stillActiveError(v, now)
	}
	if err != nil {
		tf.restoreHold(ctx, held)
		return api.ReleaseAnswer{}, err
	}
	tf.Log.Info("released an unused volume", "volume", v.Name(), "cause", executor.CauseOf(ctx).Text)
	return api.ReleaseAnswer{Mode: string(was.Lock), Use: hold.UseOf(held), Guest: held.Guest}, nil
}

// releasable returns the hold that may be released, or the reason why the volume is in use.
func (tf *Transfers) releasable(v model.Volume, a model.Actual, operator bool) (held model.Hold, err error) {
	ours := false
	for h := range tf.Holds.All() {
		switch {
		case h.Volume != v.ID:
			continue
		case h.Phase == model.PhaseEnding, h.Owner == model.OwnerRetained:
		case h.Owner == model.OwnerOperator && operator:
		case h.Owner == model.OwnerOperator:
			return h, usageError(api.KindHeld, v, "was activated", tf.Host, "by an operator", api.Textf(
				"release it with %s, or use 'virtlvm lock transfer'", api.AdviseOn(tf.Host, "virtlvm volume deactivate %s", v.Name())))
		default:
			if !model.IsGuest(h.Owner) {
				refusal := usageError(api.KindInUse, v, "is used", tf.Host, "by "+h.Subject(), api.Text{})
				_, _, isCommand := model.CommandOf(h.Owner)
				refusal.Usage.ByCommand = isCommand
				return h, refusal
			}
			if h.Phase == model.PhaseIncoming {
				return h, api.Errorf(api.KindInUse, "guest %s is being migrated to %s; if the migration has just finished, try again in a moment", message.Quote(h.Guest), tf.Host)
			}
			return h, usageError(api.KindInUse, v, "is used", tf.Host, "by guest "+message.Quote(h.Guest),
				api.Text{Message: "stop or migrate that guest"})
		}
		ours, held = true, h
	}
	if !ours && !a.Is(model.ModeOff) {
		return held, usageError(api.KindInUse, v, "was not activated by virtlvm", tf.Host, "("+a.String()+")",
			api.Textf("to deactivate it, run %s", api.AdviseOn(tf.Host, "lvchange -an %s", v.Name())))
	}
	return held, nil
}

// restoreHold restores a hold whose release failed.
func (tf *Transfers) restoreHold(ctx context.Context, h model.Hold) {
	tf.Holds.Commit(ctx, func(tx *hold.Tx) {
		if _, ok := tx.Get(h.Owner, h.Volume); ok {
			tx.Apply(hold.Rollback, h)
		}
	})
}

// Retain serves a peer's request to take over a lock.
func (tf *Transfers) Retain(ctx context.Context, peer string, req api.RetainRequest) (struct{}, error) {
	return executor.PeerRequest(ctx, tf.Executor, peer, "retain "+req.Volume, func(ctx context.Context) (struct{}, error) {
		return struct{}{}, tf.Keep(ctx, req)
	})
}

// Keep acquires a volume as retained, or for the operator who held it before a failed transfer. It is idempotent.
func (tf *Transfers) Keep(ctx context.Context, req api.RetainRequest) error {
	_, err := untilUnchanged(ctx, func() (api.None, error) { return api.None{}, tf.findAndKeep(ctx, req) })
	return err
}

func (tf *Transfers) findAndKeep(ctx context.Context, req api.RetainRequest) error {
	v, err := tf.Catalog.FindByID(ctx, req.Volume, req.VGUUID, req.LVUUID)
	if err != nil {
		return err
	}
	t, role := Request{Owner: model.OwnerRetained, Guest: req.Guest}, model.RoleWritable
	if req.Use == api.UseOperator {
		t = Request{Owner: model.OwnerOperator}
		if req.Mode == string(model.ModeSH) {
			role = model.RoleShareable
		}
	}
	if role.Mode() == model.ModeEX && v.HasTag(model.TagShared) {
		return api.Errorf(api.KindUnsupported, "%s is tagged %s and cannot be locked exclusively", v.Name(), model.TagShared)
	}
	now, err := tf.Observer.Observe(ctx)
	if err != nil {
		return err
	}
	if tf.Holds.Any(func(h model.Hold) bool { return h.Volume == v.ID && h.Phase != model.PhaseEnding }) && now.OfVolume(v).Is(role.Mode()) {
		return nil
	}
	if err := tf.CheckLockable(ctx, v); err != nil {
		return err
	}
	_, err = tf.Acquirer.Acquire(ctx, t, v.VG, []model.Need{{Volume: v, Role: role}})
	return err
}
