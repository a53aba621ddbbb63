package activation

import (
	"context"
	"slices"
	"strings"

	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/journal"
)

// Recovery determines the outcome of commands whose result was never journalled.
type Recovery struct {
	*env.Env
	Holds    *hold.Table
	Executor *executor.Executor
	Observer *inventory.Observer
	Journal  env.Journal
}

// ResolveOrphans determines the outcome of commands that an earlier daemon started or that timed out.
func (rv *Recovery) ResolveOrphans(ctx context.Context) {
	left, err := rv.Executor.Orphans(ctx)
	if err != nil || len(left) == 0 {
		return
	}
	open, err := rv.Journal.OpenCommands(ctx)
	if err != nil {
		return
	}
	// A command of this daemon may have finished between the two reads.
	open = slices.DeleteFunc(open, func(c journal.OpenCommand) bool { return !left[c.ID] })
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

func (rv *Recovery) resolve(ctx context.Context, c journal.OpenCommand, now inventory.Observation, sameBoot bool) {
	if c.State == model.StateStarted || c.State == model.StateProcessing {
		r := journal.Result{State: model.StateInterrupted, ExitCode: -1, Error: "the daemon stopped while the command was running"}
		if !sameBoot {
			r.Error = "the host went down while the command was running"
		}
		if err := rv.Journal.Finish(ctx, c.ID, r, journal.HoldChange{}); err != nil {
			rv.Log.Error("cannot record the interruption of a command", "command_id", c.ID, "err", err)
			return
		}
	}
	r := journal.Result{State: model.StateFailed, ExitCode: -1, Error: "interrupted before the requested state was reached"}
	want, known := wantOf(c.Argv)
	// The row of a create command has no UUID by which to observe the volume.
	known = known && !slices.ContainsFunc(c.Targets, func(v model.Volume) bool { return v.ID.LV == "" })
	local := slices.Contains(c.Argv, "-ay")
	switch {
	case !sameBoot:
		r.Outcome = "the host was rebooted, which reset all activations and locks"
	case !known && !local:
		r.Error, r.Outcome = "interrupted", "result unknown"
	default:
		done := true
		for i, v := range c.Targets {
			c.Targets[i].LockLV = rv.lockOf(v)
			a := now.OfVolume(c.Targets[i])
			// Without lvmlockd, only the device shows the result.
			hasReached := a.Is(want) || (local && a.Active)
			done = done && hasReached
		}
		r.Outcome = "state after recovery: " + now.Describe(c.Targets)
		if done {
			r.State, r.Error = model.StateCompleted, ""
		}
	}
	if err := rv.Journal.Finish(ctx, c.ID, r, journal.HoldChange{}); err != nil {
		rv.Log.Error("cannot record the result of an interrupted command", "command_id", c.ID, "err", err)
		return
	}
	rv.Log.Info("determined the result of an interrupted command", "command_id", c.ID, "command", strings.Join(c.Argv, " "), "state", r.State, "outcome", r.Outcome)
}

// wantOf returns the mode that an lvchange command requested.
func wantOf(argv []string) (model.LockMode, bool) {
	for arg, mode := range map[string]model.LockMode{"-aey": model.ModeEX, "-asy": model.ModeSH, "-an": model.ModeOff} {
		if slices.Contains(argv, arg) {
			return mode, true
		}
	}
	return "", false
}

// lockOf returns the LockLV of a volume according to its holds, or else its own UUID.
func (rv *Recovery) lockOf(v model.Volume) string {
	for h := range rv.Holds.All() {
		if h.Volume == v.ID {
			return h.LockLV
		}
	}
	return v.ID.LV
}
