package activation

import (
	"cmp"
	"context"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/layers"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/engine/message"
)

// Operator serves an administrator's requests to activate, deactivate and repair.
type Operator struct {
	*env.Env
	Signals    *env.Signals
	Holds      *hold.Table
	Queues     *executor.Queues
	Executor   *executor.Executor
	Locks      *locking.Locks
	Observer   *inventory.Observer
	Catalog    *inventory.Catalog
	Reconciler *Reconciler
	Acquirer   *Acquirer
	Layers     *layers.Guard
	Links      *layers.Links
	Journal    env.Journal
	// CheckLockable refuses a volume that a guest which is saved on another host depends on.
	CheckLockable func(context.Context, model.Volume) error
	// Outdated describes an old layer or a leftover, and returns "" for any other volume.
	Outdated func(context.Context, model.Volume) string
}

// Activate holds and activates a volume for an operator and returns the journal row of the request. It is idempotent.
func (op *Operator) Activate(ctx context.Context, req api.VolumeRequest, by string) (api.Command, error) {
	return untilUnchanged(ctx, func() (api.Command, error) { return op.activate(ctx, req, by) })
}

func (op *Operator) activate(ctx context.Context, req api.VolumeRequest, by string) (api.Command, error) {
	mode := model.ModeEX
	switch req.Mode {
	case "", string(model.ModeEX):
	case string(model.ModeSH):
		mode = model.ModeSH
	default:
		return api.Command{}, api.Errorf(api.KindBadRequest, "invalid mode %q; use ex or sh", req.Mode)
	}
	argv := []string{"virtlvm", "activate", req.Volume}
	role := model.RoleWritable
	if mode == model.ModeSH {
		argv, role = append(argv, "--shared"), model.RoleShareable
	}
	return op.operate(ctx, req.Volume, by, argv, func(ctx context.Context, v model.Volume) (string, error) {
		outdated := op.Outdated(ctx, v)
		if mode == model.ModeEX && v.HasTag(model.TagShared) {
			return "", api.Errorf(api.KindUnsupported, "%s; to read this volume, activate it with --shared",
				cmp.Or(outdated, v.Name()+" is a template or cluster disk"))
		}
		if outdated != "" {
			api.Warn(ctx, api.WarnLeftover, "", "%s", outdated)
		}
		if mode == model.ModeSH && v.Alone() {
			return "", cannotShare(v.Name(), v.SegType)
		}
		if err := op.CheckLockable(ctx, v); err != nil {
			return "", err
		}
		if err := op.Acquirer.acquireOne(ctx, Request{Owner: model.OwnerOperator}, v, role); err != nil {
			return "", err
		}
		op.Layers.Watch(ctx, model.OwnerOperator)
		if err := op.Links.PrepareForExternalWriter(ctx, model.OwnerOperator); err != nil {
			return "", api.Errorf(api.KindOf(err), "%s is active, but do not use it yet: %v", v.Name(), err)
		}
		if mode == model.ModeSH {
			return v.Name() + " is active in shared mode", nil
		}
		return v.Name() + " is active in exclusive mode", nil
	})
}

// Deactivate releases an operator's hold and deactivates the volume. It refuses a volume that is in use or that virtlvm
// did not activate.
func (op *Operator) Deactivate(ctx context.Context, req api.VolumeRequest, by string) (api.Command, error) {
	argv := []string{"virtlvm", "deactivate", req.Volume}
	return op.operate(ctx, req.Volume, by, argv, func(ctx context.Context, v model.Volume) (string, error) {
		if err := op.deactivatable(ctx, v); err != nil {
			return "", err
		}
		op.Layers.Ending(model.OwnerOperator, nil)
		if err := op.Layers.Flush(ctx, model.OwnerOperator); err != nil {
			return "", err
		}
		if v.Template() {
			if err := op.noOverlayInUse(ctx, v); err != nil {
				return "", err
			}
		}
		op.Holds.ApplyWhere(ctx, hold.Release, func(h model.Hold) bool { return h.Volume == v.ID && hold.Idle(h) })
		op.Reconciler.ReconcileVG(ctx, v.VG)
		now, err := op.Observer.Observe(ctx)
		if err != nil {
			return "", err
		}
		if !now.OfVolume(v).Is(model.ModeOff) {
			return "", op.Reconciler.stillActiveError(v, now)
		}
		return v.Name() + " is inactive", nil
	})
}

func (op *Operator) deactivatable(ctx context.Context, v model.Volume) error {
	mine := false
	var user string
	for h := range op.Holds.All() {
		if h.Volume != v.ID {
			continue
		}
		switch _, _, command := model.CommandOf(h.Owner); {
		case hold.Idle(h), h.Phase == model.PhaseEnding:
			mine = true
		case model.IsProcess(h.Owner):
			user = h.Subject() + "; wait for that program to exit"
		case command:
			user = h.Subject() + "; wait for the command to finish, or cancel it"
		default:
			user = "guest " + message.Quote(h.Guest) + "; stop that guest to release the volume"
		}
	}
	if user != "" {
		return api.Errorf(api.KindInUse, "%s is used on this host by %s", v.Name(), user)
	}
	now, err := op.Observer.Observe(ctx)
	if err != nil {
		return err
	}
	if a := now.OfVolume(v); !mine && !a.Is(model.ModeOff) {
		return api.Errorf(api.KindInUse, "%s was not activated by virtlvm (%s); to deactivate it, run %s",
			v.Name(), a, api.Advise("lvchange -an %s", v.Name()))
	}
	return nil
}

// operate resolves a volume name and journals the request.
func (op *Operator) operate(ctx context.Context, name, by string, argv []string, do func(context.Context, model.Volume) (string, error)) (api.Command, error) {
	if err := op.Signals.AwaitReady(ctx); err != nil {
		return api.Command{}, err
	}
	c := &executor.Cause{Text: by, Record: true}
	v, err := op.Catalog.ResolveName(executor.WithCause(ctx, c), name)
	if err != nil {
		return api.Command{}, err
	}
	return op.Executor.RecordFor(ctx, c, argv[1]+" request", argv, []model.Volume{v}, func(ctx context.Context) (string, error) { return do(ctx, v) })
}

// noOverlayInUse fails if an overlay of a volume is in use on any host. It knows only overlays that virtlvm created;
// the users of others appear as holders of the volume itself.
func (op *Operator) noOverlayInUse(ctx context.Context, v model.Volume) error {
	children, err := op.Catalog.Children(ctx, v)
	if err != nil {
		return api.Errorf(api.KindOf(err), "cannot list the overlays of %s: %v", v.Name(), err)
	}
	for _, child := range children {
		holders, err := op.Locks.HoldersOf(ctx, child.VG, []model.Volume{child}, locking.Hints{})
		if err != nil {
			return err
		}
		var texts []string
		for _, h := range holders[child.LockLV] {
			if h.Self && op.onlyRetained(child.ID) {
				continue
			}
			texts = append(texts, h.Text(op.Now()))
		}
		if len(texts) > 0 {
			return api.Errorf(api.KindInUse, "%s is the backing image of %s, which is held %s; stop the guest that uses the overlay first", v.Name(), child.Name(), strings.Join(texts, " and "))
		}
	}
	return nil
}

// onlyRetained reports whether this host holds a volume without using it.
func (op *Operator) onlyRetained(id model.VolumeID) bool {
	holds := op.Holds.HoldsOf(id)
	for _, h := range holds {
		if h.Owner != model.OwnerRetained {
			return false
		}
	}
	return len(holds) > 0
}
