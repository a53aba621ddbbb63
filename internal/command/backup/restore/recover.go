package restore

import (
	"context"
	"slices"

	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/dest"
	"virtlvm/internal/command/shared/intents"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/engine/activation"
)

// Recover completes a restore that has made the guest's previous disks unusable. Before that, nothing needs to be undone.
func Recover(ctx context.Context, d deps.Deps, w activation.Owner, intent *record.Intent) error {
	k := restorer{Deps: d}
	c := command.Command{Key: w.Key, Plan: intent.Plan}
	p, err := intents.PlanOf[plan](w, intent)
	if err != nil {
		return err
	}
	outputs := k.Product(c, p).Outputs
	state, err := stateOf(ctx, outputs)
	if err != nil {
		return err
	}
	if state == outputsLost {
		return nil
	}

	if state == outputsIncomplete {
		committed, err := k.reinstall(ctx, w, p)
		if err != nil {
			return err
		}
		if !committed {
			return nil
		}
	}
	for _, out := range outputs {
		if _, err := out.Commit(ctx); err != nil {
			return err
		}
	}
	return nil
}

// outputsState is what the new volumes show of an interrupted restore.
type outputsState int

const (
	// outputsLost means that one of them was removed or replaced, so the restore cannot be completed.
	outputsLost outputsState = iota
	// outputsIncomplete means that none is usable yet. The command may or may not have passed its commit point.
	outputsIncomplete
	// outputsInstalled means that one is usable, so Install has finished.
	outputsInstalled
)

func stateOf(ctx context.Context, outputs []dest.Dest) (outputsState, error) {
	all := outputsIncomplete
	for _, out := range outputs {
		state, _, err := out.State(ctx)
		if err != nil {
			return outputsLost, err
		}
		if state == dest.Absent || state == dest.Foreign {
			return outputsLost, nil
		}
		if state != dest.Incomplete {
			all = outputsInstalled
		}
	}
	return all, nil
}

// reinstall repeats Publish and Install if the command had passed its commit point. On another host than the executor, only a
// superseded old volume may show that.
func (k restorer) reinstall(ctx context.Context, w activation.Owner, p plan) (committed bool, _ error) {
	definedHere, err := k.Published(ctx, p)
	if err != nil {
		return false, err
	}
	if definedHere {
		if err := k.checkNotOvertaken(ctx, w, p); err != nil {
			return false, err
		}
	}
	old, err := k.acquireOld(ctx, w, p)
	if err != nil {
		return false, err
	}

	if !definedHere {
		if !slices.ContainsFunc(old, model.Volume.Retired) {
			return false, nil
		}
		if err := k.defineUnchecked(ctx, w.Key, p); err != nil {
			return true, err
		}
	}
	_, err = k.Install(ctx, w, p)
	return true, err
}

// checkNotOvertaken fails if another host has run an unregistered guest on its previous disks, after this one had defined it with
// the restored ones and lost its locks. The record of a registered guest replaces such a definition.
func (k restorer) checkNotOvertaken(ctx context.Context, w activation.Owner, p plan) error {
	if len(p.Old) == 0 || k.Registry.Registered(p.UUID) {
		return nil
	}
	if k.Locking().Holds(w, model.Volume{ID: p.Old[0].Volume}) { // it has never lost them
		return nil
	}
	host, err := k.Lookup().LaterRun(ctx, p.UUID, k.Host)
	if host != "" {
		return refuse.Unsupported("the guest has run on %s since the command was interrupted, so it keeps its disks there", host)
	}
	return err
}
