package all

import (
	"context"
	"encoding/json"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/savedmemory"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/peer/hosts"
)

// redefining names in a preview the hosts that would miss a change of a definition. It goes by the leases, and asks no host, so one
// that is merely silent appears only in the result.
type redefining struct {
	typed
	deps deps.Deps
}

func (k redefining) Explain(ctx context.Context, d *command.Description, plan command.Plan) error {
	if err := k.typed.Explain(ctx, d, plan); err != nil || command.IsSubmitted(ctx) {
		return err
	}
	for _, host := range hosts.Others(ctx, k.deps.Engine, k.deps.Host).Down {
		api.Warn(ctx, api.WarnNotUpdated, host, "%s is down, so this command cannot update the guest definitions there", host)
	}
	return nil
}

// locking warns of the saved memory that a command invalidates by locking its volumes. A type refuses that if it knows of the image.
// It does not if the image is on a host that is down, or in a file of 'virsh save'. The marks on the volumes still show the save.
type locking struct {
	typed
	deps deps.Deps
	rule deps.LockRule
}

// Plan warns of the volumes that keep their content, because nothing else tells the result.
func (k locking) Plan(ctx context.Context, args json.RawMessage) (command.Plan, error) {
	ctx = view.Ensure(ctx)
	plan, err := k.typed.Plan(ctx, args)
	if err != nil {
		return plan, err
	}
	for _, target := range plan.Targets {
		if !k.changes(plan, target) {
			k.warnOfNewHolder(ctx, k.volumeOf(ctx, target))
		}
	}
	return plan, nil
}

func (k locking) Explain(ctx context.Context, d *command.Description, plan command.Plan) error {
	ctx = view.Ensure(ctx)
	for _, target := range plan.Targets {
		if k.changes(plan, target) {
			savedmemory.ForetellWriting(ctx, k.volumeOf(ctx, target))
		}
	}
	return k.typed.Explain(ctx, d, plan)
}

// changes reports whether the command acquires a target for writing. A move to another host only passes on its lock.
func (k locking) changes(plan command.Plan, target command.Target) bool {
	isPassedOn := slices.ContainsFunc(plan.Volumes, func(row api.PlannedVolume) bool {
		return row.Volume == target.Name && row.Tier == api.TierTransfer
	})
	return k.rule == deps.ChangesContent && !target.Shared && !isPassedOn
}

// volumeOf returns the zero Volume for a target that is no existing volume.
func (k locking) volumeOf(ctx context.Context, target command.Target) model.Volume {
	isPlanned := target.Volume == command.PlannedTarget(target.Name).Volume
	if target.Volume.VG == "" || isPlanned {
		return model.Volume{}
	}
	volume, err := k.deps.Engine.Lookup(ctx, target.Name)
	tolerate.Log(ctx, "look for the mark of saved memory", err) // only a warning is missing
	return volume
}

// warnOfNewHolder warns if this host replaces the last holder of a saved guest's volume. sanlock does not record that it has only read.
func (k locking) warnOfNewHolder(ctx context.Context, volume model.Volume) {
	if !savedmemory.IsSaved(volume) || volume.Retired() {
		return
	}
	holder, err := k.deps.Engine.LastHolder(ctx, volume)
	tolerate.Log(ctx, "read the last holder of a lock", err) // only a warning is missing
	if holder == "" || holder == k.deps.Host {
		return
	}
	api.Warn(ctx, api.WarnState, holder, "a guest was saved with %s, and a managed-save image on %s is refused once %s has locked that "+
		"volume; see /usr/share/doc/virtlvm/reference/saved-guests.md#managed-save", volume.Name(), holder, k.deps.Host)
}
