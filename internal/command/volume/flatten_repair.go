package volume

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain"
)

func hasLink(v model.Volume) bool {
	_, found, err := storage.LinkOf(v)
	return found || err != nil
}

// RecoverPull gives the definitions of a stopped guest the backing images that a block pull has dropped too early from a disk
// on volume v. The start repairs the header, and reports what cannot be repaired.
func RecoverPull(ctx context.Context, d deps.Deps, v model.Volume, disk domain.Disk) error {
	if !hasLink(v) {
		return nil
	}
	_, err := d.Engine.Chain(ctx, disk)
	unflushed, found := errors.AsType[*storage.UnflushedError](err)
	if !found {
		return nil
	}
	api.Warn(ctx, api.WarnRecovered, "", "%s gets its backing image %s back, because a block pull was interrupted as it ended",
		v.Name(), unflushed.Link.Path)
	_, err = d.Redeclare(ctx, v, unflushed.Images())
	return err
}

// recordLink ensures that the link of the volume is stored before a block pull begins.
func (k volumeFlatten) recordLink(ctx context.Context, p flattenPlan) error {
	if err := k.Engine.FollowLinks(ctx, p.User.UUID); err != nil {
		return err
	}
	v, err := k.Engine.Lookup(ctx, p.Volume)
	if err == nil && !hasLink(v) {
		return deps.InUse("its backing image cannot be recorded while guest %s starts or migrates; repeat the command", p.User.Guest)
	}
	return err
}

// flush makes a completed block pull durable, whoever has started it.
func (k volumeFlatten) flush(ctx context.Context, p flattenPlan) error {
	if p.copies() && !p.Recorded { // there may be no link that asks for it
		if err := k.Virt.FlushDisks(ctx, p.User.UUID); err != nil {
			return err
		}
	}
	if err := k.Engine.FollowLinks(ctx, p.User.UUID); err != nil {
		return err
	}
	v, err := k.Engine.Lookup(ctx, p.Volume)
	if err == nil && hasLink(v) {
		return deps.InUse("guest %s restarted or began to migrate before the block pull was flushed; repeat the command", p.User.Guest)
	}
	return err
}

// flushed reports whether the tags of a volume with a flat header show that its pull was flushed.
func (p flattenPlan) flushed(v model.Volume) bool {
	if p.Recorded {
		return !hasLink(v)
	}
	return p.Protected && len(backingTags(v)) == 0
}

// unflushed ends a command whose pull was not flushed. err is that of restoreChain.
func (k volumeFlatten) unflushed(ctx context.Context, c command.Command, p flattenPlan, failed, err error) (command.Verdict, error) {
	switch {
	case deps.Retryable(ctx, err):
		return command.Verdict{}, err
	case err == nil:
		return k.Conclude(ctx, c.Key, p.intact(failed))
	}
	return k.Conclude(ctx, c.Key, p.failure(fmt.Sprintf("the end of the block pull was not flushed, so it may lack data, and its header "+
		"cannot be repaired: %v; keep %s, stop guest %s, and name the backing image again with 'qemu-img rebase -u' and 'virsh edit'",
		err, strings.Join(p.Backing, ", "), p.User.Guest)))
}

// restoreChain undoes a block pull that an earlier release has started, unless all its data is on the storage.
func (k volumeFlatten) restoreChain(ctx context.Context, c command.Command, p flattenPlan) (complete bool, _ error) {
	v, err := k.Engine.Acquire(ctx, activation.Work{Key: c.Key}, p.Volume, model.RoleWritable)
	if err == nil && !hasLink(v) {
		v, err = k.linkFromPlan(ctx, c, p, v)
	}
	if err != nil {
		return false, err
	}
	content := k.Engine.Describe(ctx, v, deps.FormatQcow2)
	if unflushed, found := errors.AsType[*storage.UnflushedError](content.LinkErr); found {
		if err := storage.Relink(ctx, k.Resolver.Root+unflushed.HeaderPath(), unflushed.Link); err != nil {
			return false, err
		}
		return false, k.declareAgain(ctx, content)
	}
	if err := errors.Join(content.FormatErr, content.HeaderErr, content.LinkErr); err != nil {
		return false, err
	}
	return content.Image.Header.Backing == "", nil
}

// declareAgain gives the definitions the chain of an unflushed pull, if the volume has had one.
func (k volumeFlatten) declareAgain(ctx context.Context, v storage.Volume) (err error) {
	if unflushed, found := errors.AsType[*storage.UnflushedError](v.LinkErr); found {
		_, err = k.Redeclare(ctx, v.Volume, unflushed.Images())
	}
	return err
}

// linkFromPlan stores the link of a pull that an earlier release has started, and returns the volume with it.
func (k volumeFlatten) linkFromPlan(ctx context.Context, c command.Command, p flattenPlan, v model.Volume) (model.Volume, error) {
	if p.Link.Path == "" || len(p.Backing) == 0 {
		return v, errors.New("an earlier release has started the command")
	}
	if c.Rebooted && !p.Protected {
		return v, errors.New("its backing image may have changed since the host failed")
	}
	link := storage.Link{Path: p.Backing[0], Format: p.Link.Format, Depth: len(p.Backing), InHeader: true}
	if !strings.HasPrefix(link.Path, "/") {
		below, err := k.Engine.Lookup(ctx, link.Path)
		if err != nil {
			return v, err
		}
		link.Path = deps.Device(below.Name())
		link.LV = below.ID.LV
	}
	if err := k.Engine.Retag(ctx, activation.Work{Key: c.Key}, v, []string{link.Tag(v)}, v.TagsWith(storage.TagLink)); err != nil {
		return v, err
	}
	return k.Engine.Lookup(ctx, p.Volume)
}
