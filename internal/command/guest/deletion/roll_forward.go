package deletion

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/command/shared/jobrun"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/inventory"
)

// rollForward does whatever remains after the commit point. It returns the hosts that still have a copy of the guest.
func (k deleter) rollForward(ctx context.Context, c command.Command, p plan, remaining []model.Volume) (missed map[string]error, _ error) {
	w := activation.Owner{Key: c.Key}
	hasLocks := slices.ContainsFunc(k.Engine.HoldsBy(w.ID()), func(h model.Hold) bool { return h.Phase == model.PhaseHeld })
	if !hasLocks {
		if err := k.checkUnused(ctx, p); err != nil {
			return nil, err
		}
	}
	if len(remaining) > 0 {
		if err := k.removeVolumes(ctx, c, p, remaining); err != nil {
			return nil, err
		}
	}
	if err := k.disown(ctx, w, p); err != nil {
		return nil, err
	}
	if err := k.untie(ctx, w, p); err != nil {
		return nil, err
	}
	if err := k.keepState(ctx, p); err != nil {
		return nil, err
	}
	return k.Registry.Delete(ctx, w, p.UUID, p.Guest, p.VG)
}

// checkUnused is for a command that has no locks, as after a reboot. Meanwhile, the guest may have been rescued by hand
// or restored from a backup.
func (k deleter) checkUnused(ctx context.Context, p plan) error {
	g, lookupErr := k.Lookup().Identify(ctx, p.query())
	if api.KindOf(lookupErr) == api.KindNotFound {
		return nil
	}
	for _, c := range g.Copies { // these are known even with an error, and give the better reason
		if c.Running() || c.LastRun.After(p.Planned) {
			return refuse.InUse("it has been started on %s since the command was interrupted", c.Host)
		}
		for _, d := range c.Disks {
			if err := k.checkPlanned(ctx, p, c.Host, d); err != nil {
				return err
			}
		}
	}
	return lookupErr
}

// checkPlanned refuses a disk in the definition on a host if the guest writes to a managed volume that the plan lacks.
func (k deleter) checkPlanned(ctx context.Context, p plan, host string, d lookup.Disk) error {
	wasUnmanaged := slices.ContainsFunc(p.Images, func(im image) bool { return im.Name == d.Top() && !im.isManaged() })
	if !d.Writable || wasUnmanaged {
		return nil
	}
	if _, _, err := managedlv.SplitName(d.Top()); err != nil { // a file, or a network image
		return nil
	}

	v, err := k.Engine.Lookup(ctx, d.Top())
	if inventory.IsGone(err) || api.KindOf(err) == api.KindOutOfScope {
		return nil
	}
	if err != nil {
		return api.WrapError(api.KindOf(err), fmt.Sprintf("cannot check disk %s of its definition on %s: %v", d.Target, host, err), err)
	}
	if !slices.ContainsFunc(p.Images, func(im image) bool { return im.ID == v.ID }) {
		return refuse.InUse("its definition on %s has got the volume %s since the command was interrupted", host, v.Name())
	}
	return nil
}

// removeVolumes zeroes and removes the remaining volumes.
func (k deleter) removeVolumes(ctx context.Context, c command.Command, p plan, remaining []model.Volume) error {
	w := activation.Owner{Key: c.Key}
	volumes, err := k.lockUnmodified(ctx, w, p, remaining)
	if err != nil {
		return err
	}
	isMarked := func(v model.Volume) bool { return v.HasTag(p.mark(c.Key)) }
	if p.Checked && !slices.ContainsFunc(volumes, isMarked) {
		return k.removeUnmarked(ctx, w, p, volumes)
	}
	if err := k.markAll(ctx, w, p, volumes); err != nil { // Start may have marked only some
		return err
	}
	if p.zeroes() {
		if err := k.zero(ctx, c, p, volumes); err != nil {
			return err
		}
		view.Refresh(ctx)
	}
	return k.Engine.RemoveAll(ctx, w, volumes, model.TagIncomplete+c.Key)
}

// removeUnmarked removes volumes that only the command's locks keep from being used. It marks those that remain, because an lvremove
// that fails may have discarded their data or freed their leases.
func (k deleter) removeUnmarked(ctx context.Context, w activation.Owner, p plan, volumes []model.Volume) error {
	failure := k.Engine.RemoveAll(ctx, w, volumes)
	if failure == nil {
		return nil
	}
	isHeld := func(im image) bool { return isDoomed(im) && k.Locking().Holds(w, model.Volume{ID: im.ID}) }
	remaining, err := k.existing(ctx, p, isHeld)
	tolerate.Log(ctx, "list the volumes that were not removed", err)
	tolerate.Log(ctx, "mark the volumes that were not removed", k.markAll(ctx, w, p, remaining))
	return failure
}

// lockUnmodified returns the remaining volumes as read under their locks, and refuses one that may have new content.
func (k deleter) lockUnmodified(ctx context.Context, w activation.Owner, p plan, remaining []model.Volume) ([]model.Volume, error) {
	heldAllAlong := map[model.VolumeID]bool{}
	for _, v := range remaining {
		if k.Locking().Holds(w, v) {
			heldAllAlong[v.ID] = true
		}
	}
	if len(heldAllAlong) < len(remaining) {
		err := k.Engine.AcquireAll(ctx, w, remaining)
		if err != nil {
			return nil, err
		}
		remaining, err = k.existing(ctx, p, isDoomed)
		if err != nil {
			return nil, err
		}
	}

	for _, v := range remaining {
		isBarred := v.HasTag(model.TagIncomplete + w.Key)
		// With the mark alone, somebody has removed the other tag in order to use the volume.
		awaitsTags := heldAllAlong[v.ID] && !v.HasTag(p.mark(w.Key))
		if !isBarred && !awaitsTags {
			return nil, refuse.InUse("%s may have been modified while the command was interrupted", v.Name())
		}
	}
	return remaining, nil
}

// zero starts the job that zeroes the volumes. It returns deps.ErrZeroing while that runs, and nil once it has succeeded.
func (k deleter) zero(ctx context.Context, c command.Command, p plan, volumes []model.Volume) error {
	report, err := k.Jobs.Status(ctx, c.Key)
	if err != nil {
		return refuse.Undetermined("%v", err)
	}
	if report.State == job.Running {
		return managedlv.ErrZeroing
	}
	if report.OK() {
		return nil
	}

	var startErr error
	if report.Why == job.Missing && c.Cancelled == "" {
		startErr = jobrun.Start(ctx, k.Jobs, c.Key, "zero the volumes of guest "+p.Guest, p.zeroSteps(volumes))
		if startErr == nil {
			return managedlv.ErrZeroing
		}
	}

	report, err = jobrun.Result(ctx, k.Jobs, c.Key)
	if err != nil { // it may be running after all
		return refuse.Undetermined("%v", err)
	}
	return api.Errorf(api.KindInternal, "its volumes were not zeroed: %s", jobrun.FailureReason(k.Jobs, c, report, startErr))
}

func (p plan) zeroSteps(volumes []model.Volume) []job.Step {
	var steps []job.Step
	for _, v := range volumes {
		if slices.ContainsFunc(p.Images, func(im image) bool { return im.ID == v.ID && im.Zero }) {
			steps = append(steps, step.ZeroSteps(managedlv.Device(v.Name()), v.ID.DMUUID(), 0, v.Size, 0, p.Discard)...)
		}
	}
	return steps
}

// untie turns what stays of the guest's volumes into ordinary ones, whose tags state their format.
func (k deleter) untie(ctx context.Context, w activation.Owner, p plan) error {
	layerTag := model.TagLayer + p.UUID
	groups := map[string][]model.Volume{} // by the tags to add, so that one LVM command serves each
	for _, im := range p.Images {
		found, err := k.existing(ctx, p, func(other image) bool { return other.Name == im.Name })
		if err != nil {
			return err
		}
		if len(found) == 0 {
			continue
		}
		v := found[0]
		if im.Own || im.Spared || v.HasTag(layerTag) {
			add := strings.Join(unstated(v, im.Tags), " ")
			groups[add] = append(groups[add], v)
		}
	}

	for _, add := range slices.Sorted(maps.Keys(groups)) {
		if err := k.Engine.RetagAll(ctx, w, groups[add], strings.Fields(add), []string{layerTag, model.TagModified}); err != nil {
			return err
		}
	}
	return nil
}

// unstated returns those of some tags that a volume does not have with any value.
func unstated(v model.Volume, tags []string) []string {
	return slices.DeleteFunc(slices.Clone(tags), func(tag string) bool {
		name, _, _ := strings.Cut(tag, "=")
		_, stated := v.HasTagOf(name + "=")
		return stated
	})
}

// disown makes the kept disks of the guest independent, so that they go with no later guest. It must precede untie, after which a
// layer no longer inherits the identity of its backing image.
func (k deleter) disown(ctx context.Context, w activation.Owner, p plan) error {
	kept, err := k.existing(ctx, p, func(im image) bool { return !isDoomed(im) })
	if err != nil {
		return err
	}
	disks := model.DisksOf(kept)
	byDisk := map[string][]model.Volume{}
	for _, v := range kept {
		d := disks.Of(v)
		onPurpose := slices.ContainsFunc(p.Images, func(im image) bool { return im.ID == v.ID && im.isKeptOnPurpose() })
		if d.Owner == p.UUID || (d.Owner == "" && onPurpose) {
			byDisk[d.ID] = append(byDisk[d.ID], v)
		}
	}

	for _, id := range slices.Sorted(maps.Keys(byDisk)) {
		if err := k.Identities().SetDisk(ctx, w, byDisk[id], model.Disk{ID: id, Owner: model.DiskIndependent}); err != nil {
			return err
		}
	}
	return nil
}
