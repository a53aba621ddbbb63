package volume

import (
	"context"
	"errors"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/definition"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain"
)

// hasLink reports whether a volume has a link tag that is in force. An unreadable tag counts as one.
func hasLink(volume model.Volume) bool {
	_, found, err := storage.LinkOf(volume)
	return found || err != nil
}

// mayAwaitFlush reports whether a flat header proves nothing, because a block pull may have changed it ahead of the data.
// A link that a job has suspended does not count: a guest puts it in force before it can pull.
func (k volumeFlatten) mayAwaitFlush(ctx context.Context, volume model.Volume) bool {
	link, found, err := storage.LinkOf(volume)
	if err != nil || !found {
		return err != nil
	}
	if !link.Entrusted {
		return true
	}
	header := k.Engine.Describe(ctx, volume, storage.Qcow2).Image.Header
	isUnread := header.Size == 0
	return isUnread || !link.Suspended(volume, header)
}

// RecoverPull gives the definitions of a stopped guest the backing images that a block pull has dropped too early from a disk
// on a volume. The start repairs the header, and reports what cannot be repaired.
func RecoverPull(ctx context.Context, d deps.Deps, volume model.Volume, disk domain.Disk) error {
	if !hasLink(volume) {
		return nil
	}
	_, err := d.Engine.Chain(ctx, disk)
	unflushed, found := errors.AsType[*storage.UnflushedError](err)
	if !found {
		return nil
	}

	api.Warn(ctx, api.WarnRecovered, "", "%s gets its backing image %s back, because a block pull was interrupted as it ended",
		volume.Name(), unflushed.Link.Path)
	_, err = d.Declarations().Redeclare(ctx, definition.NoCommand, volume, unflushed.Images())
	return err
}

// recordLink ensures that the link of the volume is stored before a block pull begins.
func (k volumeFlatten) recordLink(ctx context.Context, plan flattenPlan) error {
	linked, err := k.updateLink(ctx, plan)
	if err != nil {
		return err
	}
	if !linked {
		return refuse.InUse("its backing image cannot be recorded while guest %s starts or migrates; repeat the command", plan.User.Guest)
	}
	return nil
}

// flush makes a completed block pull durable, whoever has started it.
func (k volumeFlatten) flush(ctx context.Context, plan flattenPlan) error {
	if plan.copies() && !plan.Recorded { // there may be no link that makes the engine flush
		if err := k.Virt.FlushDisks(ctx, plan.User.UUID); err != nil {
			return err
		}
	}

	linked, err := k.updateLink(ctx, plan)
	if err != nil {
		return err
	}
	if linked {
		return refuse.InUse("guest %s restarted or began to migrate before the block pull was flushed; repeat the command", plan.User.Guest)
	}
	return nil
}

// updateLink lets the engine adjust the link tags to the chains of the running guest, which it flushes first if a pull has
// completed. It reports whether the volume has a link afterwards.
func (k volumeFlatten) updateLink(ctx context.Context, plan flattenPlan) (linked bool, err error) {
	if err := k.Engine.FollowLinks(ctx, plan.User.UUID); err != nil {
		return false, err
	}
	volume, err := k.Engine.Lookup(ctx, plan.Volume)
	if err != nil {
		return false, err
	}
	return hasLink(volume), nil
}

// flushed reports whether the tags of a volume with a flat header show that its pull was flushed.
func (p flattenPlan) flushed(volume model.Volume) bool {
	if p.Recorded {
		return !hasLink(volume)
	}
	return p.Protected && len(backingTags(volume)) == 0
}

// finishUnrecordedPull ends a command in the state pullUnrecorded. failure is why the pull is not known to have succeeded.
func (k volumeFlatten) finishUnrecordedPull(ctx context.Context, r *flattenRun, volume model.Volume, failure error) error {
	plan := r.Plan
	r.Committed() // the header has lost the chain, so even a cancelled command must put it back
	dataComplete, err := k.restoreChain(ctx, r.Command, plan)
	if r.Retries(ctx, err) {
		return err
	}
	if err != nil {
		r.Note("keep %s, stop guest %s, and name the backing image again with %s and %s",
			strings.Join(plan.Backing, ", "), plan.User.Guest, api.Advise("qemu-img rebase -u"), api.Advise("virsh edit"))
		return plan.failed("the end of the block pull was not flushed, so it may lack data, " +
			"and its header cannot be repaired: " + err.Error())
	}

	if dataComplete {
		return k.complete(ctx, r, volume)
	}
	return plan.failedIntact(failure)
}

// restoreChain undoes a block pull that an earlier release has started, unless all its data is on the storage.
func (k volumeFlatten) restoreChain(ctx context.Context, cmd command.Command, plan flattenPlan) (dataComplete bool, err error) {
	volume, err := k.Engine.Acquire(ctx, activation.Owner{Key: cmd.Key}, plan.Volume, model.RoleWritable)
	if err != nil {
		return false, err
	}
	if !hasLink(volume) {
		volume, err = k.linkFromPlan(ctx, cmd, plan, volume)
		if err != nil {
			return false, err
		}
	}

	content := k.Engine.Describe(ctx, volume, storage.Qcow2)
	if unflushed, found := errors.AsType[*storage.UnflushedError](content.LinkErr); found {
		if err := storage.Relink(ctx, k.Resolver.Root+unflushed.HeaderPath(), unflushed.Link); err != nil {
			return false, err
		}
		return false, k.declareAgain(ctx, cmd.Key, content)
	}
	if err := errors.Join(content.FormatErr, content.HeaderErr, content.LinkErr); err != nil {
		return false, err
	}
	return content.Image.Header.Backing == "", nil
}

// declareAgain gives the definitions the chain of an unflushed pull, if the volume has had one.
func (k volumeFlatten) declareAgain(ctx context.Context, key string, content storage.Volume) error {
	unflushed, found := errors.AsType[*storage.UnflushedError](content.LinkErr)
	if !found {
		return nil
	}
	_, err := k.Declarations().Redeclare(ctx, key, content.Volume, unflushed.Images())
	return err
}

// linkFromPlan stores the link of a pull that an earlier release has started, and returns the volume with it.
func (k volumeFlatten) linkFromPlan(ctx context.Context, cmd command.Command, plan flattenPlan, volume model.Volume) (model.Volume, error) {
	if plan.Link.Path == "" || len(plan.Backing) == 0 {
		return model.Volume{}, errors.New("an earlier release has started the command")
	}
	if cmd.Rebooted && !plan.Protected {
		return model.Volume{}, errors.New("its backing image may have changed since the host failed")
	}

	link := storage.Link{Path: plan.Backing[0], Format: plan.Link.Format, Depth: len(plan.Backing), InHeader: true}
	if !strings.HasPrefix(link.Path, "/") { // the plan names a volume as "vg/lv"
		backing, err := k.Engine.Lookup(ctx, link.Path)
		if err != nil {
			return model.Volume{}, err
		}
		link.Path = managedlv.Device(backing.Name())
		link.LV = backing.ID.LV
	}

	work := activation.Owner{Key: cmd.Key}
	if err := k.Engine.Retag(ctx, work, volume, []string{link.Tag(volume)}, volume.TagsWith(model.TagLink)); err != nil {
		return model.Volume{}, err
	}
	return k.Engine.Lookup(ctx, plan.Volume)
}
