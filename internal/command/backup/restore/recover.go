package restore

import (
	"context"
	"slices"

	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/dest"
	"virtlvm/internal/engine/activation"
)

// Recover completes a restore that has made the guest's previous disks unusable. Before that, nothing needs to be undone.
func Recover(ctx context.Context, d deps.Deps, w activation.Work, intent *record.Intent) error {
	k, c := restorer{Deps: d}, command.Command{Key: w.Key, Plan: intent.Plan}
	var p plan
	if err := deps.DecodePlan(c, &p); err != nil {
		return err
	}
	outputs, incomplete := k.Product(c, p).Outputs, 0
	for _, out := range outputs {
		switch state, _, err := out.State(ctx); {
		case err != nil, state == dest.Absent, state == dest.Foreign:
			return err
		case state == dest.Incomplete:
			incomplete++
		}
	}
	if incomplete == len(outputs) {
		if decided, err := k.reinstall(ctx, w, p); err != nil || !decided {
			return err
		}
	}
	for _, out := range outputs {
		if _, err := out.Commit(ctx); err != nil {
			return err
		}
	}
	return nil
}

// reinstall repeats Publish and Install if the command had passed its commit point.
func (k restorer) reinstall(ctx context.Context, w activation.Work, p plan) (decided bool, _ error) {
	published, err := k.Published(ctx, p)
	if err == nil && published {
		err = k.checkNotOvertaken(ctx, w, p)
	}
	if err != nil {
		return false, err
	}
	old, err := k.acquireOld(ctx, w, p)
	if err != nil || !published && !slices.ContainsFunc(old, model.Volume.Retired) {
		return false, err
	}
	if !published {
		g, err := k.readGuest(ctx, p)
		if err == nil {
			err = k.Updater().Define(ctx, g.xml)
		}
		if err != nil {
			return true, err
		}
	}
	_, err = k.Install(ctx, w, p)
	return true, err
}

// checkNotOvertaken fails if another host has run an unregistered guest on its previous disks, after this one had defined it with
// the restored ones and lost its locks. The record of a registered guest replaces such a definition.
func (k restorer) checkNotOvertaken(ctx context.Context, w activation.Work, p plan) error {
	if len(p.Old) == 0 || k.Registered(p.UUID) || k.Holds(w, model.Volume{ID: p.Old[0].Volume}) {
		return nil
	}
	host, err := k.Lookup().LaterRun(ctx, p.UUID, k.Host)
	if host == "" {
		return err
	}
	return deps.Unsupported("the guest has run on %s since the command was interrupted, so it keeps its disks there", host)
}
