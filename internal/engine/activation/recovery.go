package activation

import (
	"context"
	"slices"
	"strings"

	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/model"
	"virtlvm/internal/store"
)

// Recovery determines the outcome of commands whose result was never journalled.
type Recovery struct {
	*env.Env
	Holds    *hold.Table
	Executor *executor.Executor
	Observer *inventory.Observer
	Journal  env.Journal
}

// ResolveOrphans finds out by looking what became of commands whose end is not in the
// journal: those of an earlier daemon, and those that passed their deadline.
func (rv *Recovery) ResolveOrphans(ctx context.Context) {
	left, err := rv.Executor.Orphans(ctx)
	if err != nil || len(left) == 0 {
		return
	}
	open, err := rv.Journal.OpenCommands(ctx)
	if err != nil {
		return
	}
	// One of this daemon that was begun when they were read the first time has ended since.
	open = slices.DeleteFunc(open, func(c store.OpenCommand) bool { return !left[c.ID] })
	if len(open) == 0 {
		return
	}
	now, err := rv.Observer.Observe(ctx)
	if err != nil {
		return
	}
	for _, c := range open {
		rv.resolve(ctx, c, now, c.BootID == rv.BootID)
	}
}

func (rv *Recovery) resolve(ctx context.Context, c store.OpenCommand, now inventory.Observation, sameBoot bool) {
	if c.State == model.StateStarted || c.State == model.StateProcessing {
		r := store.Result{State: model.StateInterrupted, ExitCode: -1, Error: "the daemon ended while it ran"}
		if !sameBoot {
			r.Error = "the host went down while it ran"
		}
		if err := rv.Journal.Finish(ctx, c.ID, r, store.HoldChange{}); err != nil {
			return
		}
	}
	r := store.Result{State: model.StateFailed, ExitCode: -1, Error: "interrupted; not as wanted"}
	want, known := wantOf(c.Argv)
	// What a command was to make has no uuid in its row, and cannot be looked at by it.
	known = known && !slices.ContainsFunc(c.Targets, func(v model.Volume) bool { return v.ID.LV == "" })
	local := slices.Contains(c.Argv, "-ay")
	switch {
	case !sameBoot:
		r.Outcome = "the host was rebooted: nothing of it is left"
	case !known && !local:
		r.Error, r.Outcome = "interrupted", "its end was not seen"
	default:
		done := true
		for i, v := range c.Targets {
			c.Targets[i].LockLV = rv.lockOf(v)
			a := now.OfVolume(c.Targets[i])
			// Without lvmlockd there is a device, and the claim is the hold's.
			done = done && (a.Is(want) || local && a.Active)
		}
		r.Outcome = "found out by looking: " + now.Describe(c.Targets)
		if done {
			r.State, r.Error = model.StateCompleted, ""
		}
	}
	if err := rv.Journal.Finish(ctx, c.ID, r, store.HoldChange{}); err != nil {
		rv.Log.Error("cannot journal what became of a command", "command_id", c.ID, "err", err)
		return
	}
	rv.Log.Info("found out what became of an interrupted command", "command_id", c.ID, "command", strings.Join(c.Argv, " "), "state", r.State, "outcome", r.Outcome)
}

// wantOf is the mode an lvchange asked for.
func wantOf(argv []string) (model.LockMode, bool) {
	for arg, mode := range map[string]model.LockMode{"-aey": model.ModeEX, "-asy": model.ModeSH, "-an": model.ModeOff} {
		if slices.Contains(argv, arg) {
			return mode, true
		}
	}
	return "", false
}

// lockOf is the LV whose lock protects a volume, as far as a hold tells; else its own.
func (rv *Recovery) lockOf(v model.Volume) string {
	for h := range rv.Holds.All() {
		if h.Volume == v.ID {
			return h.LockLV
		}
	}
	return v.ID.LV
}
