package activation

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/model"
)

// Commands holds volumes on behalf of long-running commands.
type Commands struct {
	Signals    *env.Signals
	Holds      *hold.Table
	Scope      *locking.Scope
	Locks      *locking.Locks
	Observer   *inventory.Observer
	Catalog    *inventory.Catalog
	Verifier   *Verifier
	Reconciler *Reconciler
	Acquirer   *Acquirer
	Leases     env.Leases
}

// Work is a long-running command, on whose behalf the engine holds, makes and removes
// volumes. What is done for it is journalled as steps with its key as their cause.
type Work struct {
	Key string
	// Guest is the uuid of the guest whose disk the command moves: that guest may have the
	// same volumes. "": none may.
	Guest string
}

func (w Work) Owner() string { return model.CommandOwner(w.Key, w.Guest) }

func (w Work) Context(ctx context.Context) context.Context {
	return executor.WithCause(ctx, &executor.Cause{Text: "command " + w.Key})
}

// Holding names the commands that hold volumes on this host, by their keys.
func (co *Commands) Holding() []string {
	keys := map[string]bool{}
	for _, h := range co.Holds.Where(func(h model.Hold) bool { return h.Phase != model.PhaseEnding }) {
		if key, _, ok := model.CommandOf(h.Owner); ok {
			keys[key] = true
		}
	}
	return slices.Sorted(maps.Keys(keys))
}

// Free is nil if the command could take the volume now in the role's mode; else it says
// who has it. It changes nothing, and promises nothing.
func (co *Commands) Free(ctx context.Context, w Work, v model.Volume, role model.Role) error {
	now, err := co.Observer.Observe(ctx)
	if err != nil {
		return err
	}
	if err := now.Usable(v.VG); err != nil {
		return err
	}
	need := model.Need{Volume: v, Role: role}
	if err := co.Verifier.refuseUnmanagedUsers(ctx, []model.Need{need}, now); err != nil {
		return err
	}
	co.Holds.View(func(holds hold.Set) { err = holds.Conflict(w.Owner(), need, now.OfVolume(v)) })
	if err != nil || v.LeaseOffset < 0 && !co.Scope.Claimed(v.VG) {
		return err
	}
	holders, err := co.Leases.Holders(ctx, v.VG, v.LeaseOffset, v.LockLV)
	if err != nil {
		return api.NewError(api.KindLocking, fmt.Sprintf("cannot tell who holds %s: %v", v.Name(), err))
	}
	for _, h := range holders {
		if !h.Self && (h.Mode == model.ModeEX || role.Mode() == model.ModeEX) {
			return co.Locks.ExplainHeld(ctx, v)
		}
	}
	return nil
}

// Take holds a volume for a command and brings it to the role's mode. Another host that only
// retains it is asked to let go. Again is no error. The volume is returned as it is once it is held:
// others may have changed it until then.
func (co *Commands) Take(ctx context.Context, w Work, name string, role model.Role) (model.Volume, error) {
	ctx = w.Context(ctx)
	v, err := co.Catalog.Lookup(ctx, name)
	if err != nil {
		return v, err
	}
	if err := co.Acquirer.acquireOne(ctx, Request{Owner: w.Owner()}, v, role); err != nil {
		return v, err
	}
	return co.Catalog.Lookup(ctx, name)
}

// GiveBack ends what a command holds, and waits until that is off, or somebody else's. An
// error says what is not; the ensure loop goes on with it.
func (co *Commands) GiveBack(ctx context.Context, key string) error {
	if err := co.Signals.AwaitReady(ctx); err != nil {
		return err
	}
	ctx = Work{Key: key}.Context(ctx)
	co.Holds.ApplyWhere(ctx, hold.Release, func(h model.Hold) bool { k, _, ok := model.CommandOf(h.Owner); return ok && k == key })
	for _, vg := range slices.Sorted(maps.Keys(co.commandVGs(key))) {
		co.Reconciler.ReconcileVG(ctx, vg)
	}
	for _, names := range co.commandVGs(key) {
		return api.NewError(api.KindInUse, fmt.Sprintf("%s cannot be deactivated yet on this host; see 'virtlvm status'", strings.Join(names, ", ")))
	}
	return nil
}

// commandVGs are the volumes that a command holds, by VG.
func (co *Commands) commandVGs(key string) map[string][]string {
	all := map[string][]string{}
	for h := range co.Holds.All() {
		if k, _, ok := model.CommandOf(h.Owner); ok && k == key {
			vg := h.VG()
			all[vg] = append(all[vg], h.Name)
		}
	}
	return all
}

// LeaveHere turns a command's hold on a volume into one for nobody: it stays exclusive on
// this host until a guest here or another host needs it. Again is no error.
func (co *Commands) LeaveHere(ctx context.Context, w Work, v model.Volume) {
	co.Holds.Commit(ctx, func(tx *hold.Tx) {
		h, ok := tx.Get(w.Owner(), v.ID)
		if ok && h.Phase == model.PhaseHeld && h.Mode == model.ModeEX && !co.Signals.ShuttingDown.Load() {
			tx.Retain(h)
		}
	})
}
