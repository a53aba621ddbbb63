package clone

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/command"
	"virtlvm/internal/command/deps"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain"
)

// Finish implements deps.Command.
func (k guestClone) Finish(ctx context.Context, c command.Command, p plan, s command.Status) (command.Verdict, error) {
	made, err := k.created(ctx, c.Key, p)
	if err != nil {
		return command.Verdict{}, err
	}
	all, err := k.Definitions()
	if err != nil {
		return command.Verdict{}, err
	}
	if len(made.Incomplete(c.Key)) < len(made) || slices.ContainsFunc(all, func(g *domain.Domain) bool { return g.UUID == p.UUID }) {
		return k.complete(ctx, c, p, made)
	}
	reason, err := k.failure(ctx, c, p, s)
	if err != nil {
		return command.Verdict{}, err
	}
	if reason != "" {
		return k.rollBack(ctx, c, p, made, reason)
	}
	switch err := k.define(ctx, c, p, made); {
	case deps.Retryable(ctx, err):
		return command.Verdict{}, err
	case err != nil:
		return k.rollBack(ctx, c, p, made, err.Error())
	}
	return k.complete(ctx, c, p, made)
}

func (k guestClone) created(ctx context.Context, key string, p plan) (deps.NewVolumes, error) {
	var names []string
	for _, d := range p.Disks {
		names = append(names, d.To)
	}
	return k.CreatedVolumes(ctx, key, names)
}

// failure ensures that the job can no longer run, and returns why the clone must not be defined, if it must not.
func (k guestClone) failure(ctx context.Context, c command.Command, p plan, s command.Status) (reason string, err error) {
	if len(p.copies()) > 0 {
		if r, err := deps.JobResult(ctx, k.Jobs, c.Key); err != nil || !r.OK() {
			return deps.FailureReason(k.Jobs, c, r, s.Began), err
		}
	}
	switch {
	case c.Cancelled != "":
		return "it was cancelled: " + c.Cancelled, nil
	case s.Began != nil:
		return s.Began.Error(), nil
	}
	return "", nil
}

// define writes the overlays and the variable stores, and then defines the guest.
func (k guestClone) define(ctx context.Context, c command.Command, p plan, made deps.NewVolumes) error {
	for _, d := range p.Disks {
		if err := k.finishDisk(ctx, activation.Work{Key: c.Key}, d, made[d.To]); err != nil {
			return err
		}
	}
	src, err := k.plannedSource(p)
	if err != nil {
		return err
	}
	// Every host answered at planning. One that has failed since must not block the command.
	if _, err := k.checkHosts(ctx, p); err != nil && api.KindOf(err) != api.KindUnknown {
		return err
	}
	for _, f := range p.State {
		if err := k.copyState(f, c.Key); err != nil {
			return err
		}
	}
	doc, err := p.definition(src)
	if err != nil {
		return err
	}
	return k.Virt.Define(ctx, string(doc))
}

func (k guestClone) finishDisk(ctx context.Context, w activation.Work, d disk, v model.Volume) error {
	switch {
	case !k.Holds(w, v): // after a reboot, or a crash during Start or the rollback
		return deps.InUse("the command was interrupted before %s was complete; repeat it", d.To)
	case d.Overlay:
		return k.Images.Create(ctx, deps.Device(d.To), qemuimg.ImageSpec{Size: d.Virtual, Backing: d.Backing, BackingFormat: d.Copy.Format})
	case d.File != nil: // no lock protects it
		if err := k.Files.Unchanged(ctx, *d.File); err != nil {
			return deps.Refusal(err)
		}
	}
	return k.TrimCopy(ctx, w, v, d.Copy.Tags)
}

// complete makes the volumes of a defined clone usable.
func (k guestClone) complete(ctx context.Context, c command.Command, p plan, made deps.NewVolumes) (command.Verdict, error) {
	verdict, incomplete := p.done(k.Host), model.TagIncomplete+c.Key
	for _, d := range p.Disks {
		switch v, exists := made[d.To]; {
		case !exists || deps.IncompleteByOther(v, c.Key):
			verdict = deps.NotDone("guest %s was defined, but %s has since been removed or modified; undefine the guest and delete its volumes", p.Name, d.To)
		case v.HasTag(incomplete):
			if err := k.Engine.Retag(ctx, activation.Work{Key: c.Key}, v, d.Copy.Tags, []string{incomplete}); err != nil {
				return command.Verdict{}, err
			}
		}
	}
	return k.Conclude(ctx, c.Key, verdict)
}

func (k guestClone) rollBack(ctx context.Context, c command.Command, p plan, made deps.NewVolumes, reason string) (command.Verdict, error) {
	for _, f := range p.State {
		reason += k.discardState(f)
	}
	notes, err := k.DiscardVolumes(ctx, c.Key, made)
	if err != nil {
		return command.Verdict{}, err
	}
	return k.Conclude(ctx, c.Key, p.failed(reason+notes))
}

func (p plan) failed(reason string) command.Verdict {
	return deps.NotDone("cannot clone guest %s as %s: %s", p.Guest, p.Name, reason)
}

func (p plan) done(host string) command.Verdict {
	v := deps.Done("guest %s is defined on %s as a clone of %s", p.Name, host, p.Guest)
	for _, d := range p.Disks {
		v.Reason += fmt.Sprintf("; %s is %s (%s)", d.Target, d.To, d.method())
	}
	if len(p.Shared) > 0 {
		v.Reason += "; shareable disks that both guests write: " + strings.Join(p.Shared, ", ")
	}
	v.Reason += lookup.Warnings(p.Caveats)
	return v
}

// Investigate implements deps.Command. It uses the tags of the new volumes, which are the same on every host.
func (k guestClone) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	var p plan
	if err := deps.DecodePlanOrArgs(c, &p, &p.CloneArgs); err != nil || len(p.Disks) == 0 {
		return deps.NeverAcknowledged(c, "guest "+p.Name), err
	}
	made, err := k.created(ctx, c.Key, p)
	if err != nil {
		return command.Verdict{}, err
	}
	return k.InvestigateNewGuest(ctx, c, p.Name, made, p.done(c.Executor), p.failed), nil
}

// Result implements deps.Command.
func (guestClone) Result(_ context.Context, c command.Command, p plan) any {
	r := api.CloneResult{Guest: p.Name, UUID: p.UUID, Host: c.Executor}
	for _, d := range p.Disks {
		r.Disks = append(r.Disks, d.ClonedDisk)
	}
	return r
}
