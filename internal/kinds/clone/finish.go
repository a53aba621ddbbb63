package clone

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/domain"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/kinds/kit"
	"virtlvm/internal/model"
	"virtlvm/internal/qemuimg"
)

// Finish implements kit.Command.
func (k guestClone) Finish(ctx context.Context, c command.Command, p plan, s command.Status) (command.Verdict, error) {
	made, err := k.created(ctx, c.Key, p)
	if err != nil {
		return command.Verdict{}, err
	}
	all, err := k.Definitions()
	if err != nil {
		return command.Verdict{}, err
	}
	if len(made.incomplete(c.Key)) < len(made) || slices.ContainsFunc(all, func(g *domain.Domain) bool { return g.UUID == p.UUID }) {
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
	case kit.Retryable(ctx, err):
		return command.Verdict{}, err
	case err != nil:
		return k.rollBack(ctx, c, p, made, err.Error())
	}
	return k.complete(ctx, c, p, made)
}

// volumes are the existing volumes that a command has created, by name.
type volumes map[string]model.Volume

func (vs volumes) incomplete(key string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(vs)), func(name string) bool { return !vs[name].HasTag(model.TagIncomplete + key) })
}

func (k guestClone) created(ctx context.Context, key string, p plan) (volumes, error) {
	made := volumes{}
	for _, d := range p.Disks {
		switch v, err := k.Engine.Lookup(ctx, d.To); {
		case err != nil && !kit.IsNotFound(err):
			return nil, err
		case err == nil && v.HasTag(model.TagCommand+key):
			made[d.To] = v
		}
	}
	return made, nil
}

// failure ensures that the job can no longer run, and returns why the clone must not be defined, if it must not.
func (k guestClone) failure(ctx context.Context, c command.Command, p plan, s command.Status) (reason string, err error) {
	if len(p.copies()) > 0 {
		if r, err := kit.JobResult(ctx, k.Jobs, c.Key); err != nil || !r.OK() {
			return kit.FailureReason(k.Jobs, c, r, s.Began), err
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
func (k guestClone) define(ctx context.Context, c command.Command, p plan, made volumes) error {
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
	if err := k.checkHosts(ctx, src, p.Name); err != nil && api.KindOf(err) != api.KindUnknown {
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
		return kit.InUse("the command was interrupted before %s was complete; repeat it", d.To)
	case d.Overlay:
		return k.Images.Create(ctx, kit.Device(d.To), qemuimg.ImageSpec{Size: d.Virtual, Backing: d.Backing, BackingFormat: d.Copy.Format})
	case d.File != nil: // no lock protects it
		if err := k.Files.Unchanged(ctx, *d.File); err != nil {
			return kit.Refusal(err)
		}
	}
	return k.TrimCopy(ctx, w, v, d.Copy.Tags)
}

// complete makes the volumes of a defined clone usable.
func (k guestClone) complete(ctx context.Context, c command.Command, p plan, made volumes) (command.Verdict, error) {
	verdict, incomplete := p.done(k.Host), model.TagIncomplete+c.Key
	for _, d := range p.Disks {
		switch v, exists := made[d.To]; {
		case !exists || kit.IncompleteByOther(v, c.Key):
			verdict = kit.NotDone("guest %s was defined, but %s has since been removed or modified; undefine the guest and delete its volumes", p.Name, d.To)
		case v.HasTag(incomplete):
			if err := k.Engine.Retag(ctx, activation.Work{Key: c.Key}, v, d.Copy.Tags, []string{incomplete}); err != nil {
				return command.Verdict{}, err
			}
		}
	}
	return k.Conclude(ctx, c.Key, verdict)
}

func (k guestClone) rollBack(ctx context.Context, c command.Command, p plan, made volumes, reason string) (command.Verdict, error) {
	for _, f := range p.State {
		reason += k.discardState(f)
	}
	for _, name := range made.incomplete(c.Key) {
		note, err := k.DiscardCopy(ctx, activation.Work{Key: c.Key}, name)
		if err != nil {
			return command.Verdict{}, err
		}
		reason += note
	}
	return k.Conclude(ctx, c.Key, p.failed(reason))
}

func (p plan) failed(reason string) command.Verdict {
	return kit.NotDone("cannot clone guest %s as %s: %s", p.Guest, p.Name, reason)
}

func (p plan) done(host string) command.Verdict {
	v := kit.Done("guest %s is defined on %s as a clone of %s", p.Name, host, p.Guest)
	for _, d := range p.Disks {
		v.Reason += fmt.Sprintf("; %s is %s (%s)", d.Target, d.To, d.method())
	}
	if len(p.Shared) > 0 {
		v.Reason += "; shareable disks that both guests write: " + strings.Join(p.Shared, ", ")
	}
	return v
}

// Investigate implements kit.Command. It uses the tags of the new volumes, which are the same on every host.
func (k guestClone) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	var p plan
	if err := kit.DecodePlanOrArgs(c, &p, &p.CloneArgs); err != nil || len(p.Disks) == 0 {
		return kit.NeverAcknowledged(c, "guest "+p.Name), err
	}
	made, err := k.created(ctx, c.Key, p)
	if err != nil {
		return command.Verdict{}, err
	}
	left := made.incomplete(c.Key)
	switch {
	case len(made) == 0:
		return p.failed(c.Executor + " became unavailable, and no volume of the clone exists"), nil
	case len(left) == 0:
		return p.done(c.Executor), nil
	case len(left) < len(made):
		return kit.NotYet("guest %s is defined on %s, which completes the command when it returns", p.Name, c.Executor), nil
	}
	if err := k.Engine.Free(ctx, activation.Work{Key: c.Key}, made[left[0]], model.RoleWritable); err != nil {
		return kit.NotYet("the command may still be running: %v", err), nil
	}
	return p.failed(fmt.Sprintf("%s is unavailable; unless it returns, remove the incomplete volumes with 'virtlvm volume delete': %s", c.Executor, strings.Join(left, ", "))), nil
}

// Result implements kit.Command.
func (guestClone) Result(_ context.Context, c command.Command, p plan) any {
	r := api.CloneResult{Guest: p.Name, UUID: p.UUID, Host: c.Executor}
	for _, d := range p.Disks {
		r.Disks = append(r.Disks, d.ClonedDisk)
	}
	return r
}
