package guest

import (
	"context"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/guestcheck"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/running"
)

// unplugTimeout is how long a guest may take to release a disk.
const unplugTimeout = time.Minute

// finish repeats a call that may still take effect even after a cancellation, because a failure says that the guest keeps the disk.
func (k guestDetach) finish(ctx context.Context, r *detachRun) error {
	p := r.Plan
	if r.Rebooted {
		return k.finishRebooted(ctx, r)
	}
	if p.Live { // a running guest has the lock itself
		outcome := k.detach(ctx, r)
		if p.Spare && kind.OutcomeOf(outcome) == command.NotDone {
			tolerate.Warn(ctx, "untag "+p.Volume+", so the deletion of its guest will keep it", k.untagIfAttached(ctx, r.Owner(), p))
		}
		return outcome
	}

	if err := k.Editor().Lock(ctx, r.Key, p.guest()); err != nil {
		return p.failUnlessOpen(ctx, err)
	}
	outcome := k.detach(ctx, r)
	if kind.OutcomeOf(outcome) != command.NotYet {
		k.Editor().Unlock(ctx, r.Key, p.guest())
	}
	return outcome
}

func (p detachPlan) failUnlessOpen(ctx context.Context, err error) error {
	if kind.IsOutcomeOpen(ctx, err) {
		return err
	}
	return kind.Failed("cannot detach disk %s of guest %s: %v", p.Target, p.Guest, err)
}

func (p detachPlan) cancelled(reason string) error {
	return kind.Failed("cannot detach disk %s of guest %s: it was cancelled: %s", p.Target, p.Guest, reason)
}

// finishRebooted ends a command whose host has restarted. It may have been reported as failed, so a disk that is still in
// the definition stays there. The guest has stopped, so only the definition counts. The volume may have a new use by
// now, and is not tagged.
func (k guestDetach) finishRebooted(ctx context.Context, r *detachRun) error {
	p := r.Plan
	_, config, err := k.observe(p)
	if err != nil {
		return err
	}
	if !p.Config || config {
		return kind.Failed("cannot detach disk %s of guest %s: %s was restarted during the command; repeat it", p.Target, p.Guest, k.Host)
	}

	defined := p.inDefinition()
	if err := spreadDrive(ctx, k.Deps, r.Key, p.guest(), defined.Target, defined.Volume); err != nil {
		return err
	}
	p.Live = false
	return k.succeed(ctx, p)
}

// detach leaves the disk in the definition until the running guest has released it.
func (k guestDetach) detach(ctx context.Context, r *detachRun) error {
	p := r.Plan
	live, config, err := k.observe(p)
	if err != nil {
		return err
	}
	if outcome := k.checkMayProceed(ctx, r, live, config); outcome != nil {
		return outcome
	}
	tagErr := k.tagFormat(ctx, r.Owner(), p)
	if tagErr != nil {
		k.Log.Warn("cannot tag a volume with the format of its image", "volume", p.Volume, "err", tagErr)
	}
	if p.Spare {
		k.tagSpare(ctx, r.Owner(), p)
	}

	if p.Live && live {
		config, err = k.unplug(ctx, r)
		if err != nil {
			return err
		}
	}
	if p.Config && config {
		err := k.removeFromDefinition(ctx, r.Key, p.inDefinition())
		if kind.IsOutcomeOpen(ctx, err) {
			return err
		}
		if err != nil {
			return kind.Failed("disk %s is still in the definition of guest %s: %v", p.Target, p.Guest, err)
		}
	}
	if p.Live {
		if err := k.Engine.SyncHolds(ctx, p.UUID); err != nil {
			return refuse.Undetermined("%v", err)
		}
	}
	if p.Config {
		defined := p.inDefinition()
		if err := spreadDrive(ctx, k.Deps, r.Key, p.guest(), defined.Target, defined.Volume); err != nil {
			return err
		}
		k.attribute(ctx, r.Key, p)
	}

	if tagErr != nil {
		r.Note("the volume could not be tagged: specify '--format %s', and --secret if it is encrypted, to attach it again", p.Format)
	}
	return k.succeed(ctx, p)
}

// checkMayProceed ends a command that is cancelled before it has had an effect, or whose guest has left with the disk. live and config
// say where the disk still is.
func (k guestDetach) checkMayProceed(ctx context.Context, r *detachRun, live, config bool) error {
	p := r.Plan
	isUntouched := config
	if p.Live {
		isUntouched = live
	}
	if r.Cancelled != "" && isUntouched {
		return p.cancelled(r.Cancelled)
	}
	hasLeftRunningGuest := p.Live && !live
	if !hasLeftRunningGuest || p.Volume == "" {
		return nil
	}

	outcome := k.checkNotMigrated(ctx, r.Owner(), p)
	if outcome != nil && r.Cancelled != "" {
		return p.cancelled(r.Cancelled)
	}
	return outcome
}

// checkNotMigrated returns an outcome if the guest may have migrated with the disk: it is not running here, and the volume is held.
func (k guestDetach) checkNotMigrated(ctx context.Context, w activation.Owner, p detachPlan) error {
	snap, err := k.Guests.Observe()
	if err != nil {
		return refuse.Undetermined("cannot determine whether guest %s is running on %s: %v", p.Guest, k.Host, err)
	}
	if snap.Liveness(p.UUID, p.Guest) == running.Alive { // the guest has released the disk
		return nil
	}
	v, err := k.Engine.Lookup(ctx, p.Volume)
	if inventory.IsGone(err) { // nobody has it
		return nil
	}
	if err != nil {
		return err
	}

	err = k.Engine.Free(ctx, w, v, model.RoleWritable)
	switch api.KindOf(err) {
	case api.KindHeld:
		return kind.Failed("guest %s is no longer running on %s and may have migrated with disk %s: %v", p.Guest, k.Host, p.Target, err)
	case api.KindInUse:
		return kind.Undecided("guest %s has stopped: %v", p.Guest, err)
	}
	return err
}

// unplug returns an outcome unless the running guest has released the disk, and then whether the definition still has it. libvirt's
// refusal counts only if the disk is present and is not being unplugged.
func (k guestDetach) unplug(ctx context.Context, r *detachRun) (config bool, _ error) {
	p := r.Plan
	refused := k.removeFromGuest(ctx, p)
	if kind.IsOutcomeOpen(ctx, refused) {
		return false, refused
	}
	live, config, err := k.observe(p)
	if err != nil {
		return false, p.failUnlessOpen(ctx, err) // the guest may have released the disk
	}
	if !live {
		return config, nil
	}

	if refused != nil && !strings.Contains(refused.Error(), "in the process of unplug") {
		return false, p.failUnlessOpen(ctx, refused)
	}
	if k.Now().Sub(r.Created) > unplugTimeout {
		return false, kind.Failed("guest %s did not release disk %s (%s) within %s; if it does so later, the lock is released automatically",
			p.Guest, p.Target, p.Volume, unplugTimeout)
	}
	return false, kind.Undecided("waiting for guest %s to release disk %s", p.Guest, p.Target)
}

func (k guestDetach) succeed(ctx context.Context, p detachPlan) error {
	if p.Eject {
		return kind.Done("ejected the medium from CD drive %s of guest %s%s", p.Target, p.Guest, places(p.Live, p.Config))
	}
	k.warnUnprotected(ctx, p)
	return kind.Done("guest %s no longer uses disk %s (%s)%s", p.Guest, p.Target, p.Volume, places(p.Live, p.Config))
}

// tagFormat tags the volume, which would otherwise be attached as a plain raw disk next time.
func (k guestDetach) tagFormat(ctx context.Context, w activation.Owner, p detachPlan) error {
	if len(p.Tags) == 0 {
		return nil
	}
	v, err := k.Engine.Lookup(ctx, p.Volume)
	if inventory.IsGone(err) {
		return nil
	}
	if err != nil || v.ID != p.ID {
		return err
	}
	outdated := slices.DeleteFunc(slices.Clone(v.Tags), func(tag string) bool {
		describesImage := strings.HasPrefix(tag, model.TagFormat) || strings.HasPrefix(tag, model.TagLUKS)
		return !describesImage || slices.Contains(p.Tags, tag)
	})
	return k.Engine.Retag(ctx, w, v, p.Tags, outdated)
}

// tagSpare keeps guest.delete from deleting a disk that has left only the running guest.
func (k guestDetach) tagSpare(ctx context.Context, w activation.Owner, p detachPlan) {
	v := managedlv.OfHold(model.Hold{Volume: p.ID, Name: p.Volume})
	if err := k.Engine.Retag(ctx, w, v, []string{model.TagDetached + p.UUID}, nil); err != nil {
		api.Warn(ctx, api.WarnLiveOnly, "", "'virtlvm guest delete' would delete %s with the guest: %v", p.Volume, err)
	}
}

// untagIfAttached undoes tagSpare if the running guest still has the disk.
func (k guestDetach) untagIfAttached(ctx context.Context, w activation.Owner, p detachPlan) error {
	live, _, err := k.observe(p)
	if err != nil || !live {
		return err
	}
	v := managedlv.OfHold(model.Hold{Volume: p.ID, Name: p.Volume})
	return k.Engine.Retag(ctx, w, v, nil, []string{model.TagDetached + p.UUID})
}

// attribute tags a disk or a copied medium that has left the definition, so that guest.delete accounts for it.
func (k guestDetach) attribute(ctx context.Context, key string, p detachPlan) {
	v, err := k.Engine.Lookup(ctx, p.Volume)
	_, layer := v.OwningGuest()
	sharedMedium := p.Eject && !v.HasTag(model.TagMedium)
	isShared := v.HasTag(model.TagShared) || sharedMedium
	unattributed := v.ID == p.ID && !layer && !isShared
	if err == nil && unattributed {
		err = k.Engine.Retag(ctx, activation.Owner{Key: key}, v, []string{model.TagGuest + p.UUID}, nil)
	}
	tolerate.Warn(ctx, "tag "+p.Volume+" with its guest, so 'virtlvm guest delete' will not list it", err)
}

func (k guestDetach) warnUnprotected(ctx context.Context, p detachPlan) {
	if !p.Config {
		return
	}
	protected, err := guestcheck.Protected(ctx, k.Records(), p.UUID)
	tolerate.Warn(ctx, "check the delete protection of the guest", err)
	if protected {
		api.Warn(ctx, api.WarnProtection, "", "the delete protection of guest %s no longer covers %s", p.Guest, p.Volume)
	}
}
