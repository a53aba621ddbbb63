package deletion

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/engine/activation"
)

func (p plan) mark(key string) string { return model.TagDeleting + p.UUID + ":" + key }

// existing returns the current metadata of the images that pass a test and still exist.
func (k deleter) existing(ctx context.Context, p plan, selected func(image) bool) (vols []model.Volume, _ error) {
	for _, im := range p.Images {
		if im.ID == (model.VolumeID{}) || !selected(im) {
			continue
		}
		v, err := k.Engine.Lookup(ctx, im.Name)
		if err != nil && !deps.IsNotFound(err) {
			return nil, err
		}
		if v.ID == im.ID {
			vols = append(vols, v)
		}
	}
	return vols, nil
}

func isDoomed(im image) bool { return im.Stays == "" }

// Start implements deps.Command. It repeats the survey under the locks, and commits.
func (k deleter) Start(ctx context.Context, c command.Command, p plan) error {
	w := activation.Work{Key: c.Key}
	own, err := k.existing(ctx, p, func(im image) bool { return im.Own })
	if err != nil {
		return err
	}
	locked := own
	if rec, err := k.Records().Read(ctx, p.UUID, ""); err == nil {
		locked = append(slices.Clip(own), rec.Volume)
	}
	if err := k.Engine.AcquireAll(ctx, w, locked); err != nil {
		return err
	}
	now, err := k.survey(ctx, lookup.Query{Name: p.Guest, UUID: p.UUID}, p.scope)
	if err != nil {
		return err
	}
	if now.digest() != p.digest() || now.record.VG != "" && !k.Holds(w, now.record) {
		return deps.InUse("its volumes or snapshots changed after the command was submitted; repeat the command")
	}
	if len(p.doomed()) == 0 {
		wr, err := k.Records().Open(ctx, w, p.UUID, p.Guest, p.VG)
		if err != nil {
			return err
		}
		return k.Engine.Retag(ctx, w, wr.Volume, []string{p.mark(c.Key)}, nil)
	}
	doomed, err := k.existing(ctx, p, isDoomed)
	if err == nil {
		err = k.Engine.SoleUser(ctx, w, doomed...)
	}
	if err != nil {
		return err
	}
	return k.markAll(ctx, w, p, doomed)
}

// markAll tags volumes as being deleted. The incomplete tag keeps every release from starting a guest from them.
func (k deleter) markAll(ctx context.Context, w activation.Work, p plan, vols []model.Volume) error {
	add, del := []string{model.TagIncomplete + w.Key, p.mark(w.Key)}, map[string]bool{}
	for _, v := range vols {
		for _, tag := range v.Tags {
			if !slices.Contains(add, tag) && (strings.HasPrefix(tag, model.TagDeleting) || slices.Contains(deps.EraseTags(v), tag)) {
				del[tag] = true
			}
		}
	}
	return k.Engine.RetagAll(ctx, w, vols, add, slices.Sorted(maps.Keys(del)))
}

func (k deleter) Status(ctx context.Context, c command.Command, p plan) (command.Status, error) {
	if p.zeroes() {
		if s, _ := deps.JobStatus(ctx, k.Jobs, c.Key); s.Where == command.Running {
			return s, nil
		}
	}
	return command.Status{Where: command.Ended}, nil
}

// committed reports whether the command has passed its commit point. doomed are the volumes that it has yet to remove.
func (k deleter) committed(ctx context.Context, c command.Command, p plan, doomed []model.Volume, began error) (bool, error) {
	if len(p.doomed()) > 0 {
		return slices.ContainsFunc(doomed, func(v model.Volume) bool { return v.HasTag(p.mark(c.Key)) }) || began == nil && len(doomed) < len(p.doomed()), nil
	}
	rec, err := k.Records().Read(ctx, p.UUID, p.VG)
	if err != nil && !errors.Is(err, record.ErrNone) {
		return false, err
	}
	if marked := rec.Volume.HasTag(p.mark(c.Key)); marked || began != nil || len(rec.Sections) > 0 {
		return marked, nil
	}
	// The tag goes at the very end.
	if _, err = k.Lookup().Identify(ctx, lookup.Query{Name: p.Guest, UUID: p.UUID}); api.KindOf(err) == api.KindNotFound {
		return true, nil
	}
	return false, err
}

func (k deleter) Finish(ctx context.Context, c command.Command, p plan, s command.Status) (command.Verdict, error) {
	w := activation.Work{Key: c.Key}
	doomed, err := k.existing(ctx, p, isDoomed)
	if err != nil {
		return command.Verdict{}, err
	}
	switch committed, err := k.committed(ctx, c, p, doomed, s.Began); {
	case err != nil:
		return command.Verdict{}, err
	case !committed:
		return k.abort(ctx, w, p, s.Began)
	}
	missed, err := k.rollForward(ctx, c, p, doomed)
	switch {
	case errors.Is(err, deps.ErrZeroing), deps.Retryable(ctx, err) && (c.Cancelled == "" || ctx.Err() != nil):
		return command.Verdict{}, err
	case err != nil:
		return k.Conclude(ctx, c.Key, deps.NotDone("the deletion of guest %s is incomplete: %v; to finish it, repeat the command on any host", p.Guest, err))
	}
	api.WarnMissed(ctx, missed, "it removes its copy of the guest when it can")
	v, err := k.Conclude(ctx, c.Key, deps.Done("%s", p.summary()))
	if err != nil {
		return v, err
	}
	result := p.result()
	result.NotReached = slices.Sorted(maps.Keys(missed))
	return deps.WithResult(v, result)
}

// abort ends a command that has not reached its commit point.
func (k deleter) abort(ctx context.Context, w activation.Work, p plan, began error) (command.Verdict, error) {
	if err := k.Records().RemoveIfEmpty(ctx, w, p.UUID); deps.Retryable(ctx, err) {
		return command.Verdict{}, err
	}
	if began == nil {
		began = errors.New("the command was interrupted; repeat it")
	}
	return k.Conclude(ctx, w.Key, deps.NotDone("guest %s was not deleted: %v", p.Guest, began))
}

func (k deleter) rollForward(ctx context.Context, c command.Command, p plan, doomed []model.Volume) (missed map[string]error, err error) {
	w := activation.Work{Key: c.Key}
	if !slices.ContainsFunc(k.Engine.HoldsBy(w.Owner()), func(h model.Hold) bool { return h.Phase == model.PhaseHeld }) {
		if err := k.checkUnused(ctx, p); err != nil {
			return nil, err
		}
	}
	if len(doomed) > 0 {
		if err := k.removeVolumes(ctx, c, p, doomed); err != nil {
			return nil, err
		}
	}
	if err := k.release(ctx, w, p); err != nil {
		return nil, err
	}
	if err := k.disown(ctx, w, p); err != nil {
		return nil, err
	}
	return k.Registry.Delete(ctx, w, p.UUID, p.Guest, p.VG)
}

// checkUnused is for a command that has no locks, as after a reboot. Meanwhile, the guest may have been rescued by hand
// or restored from a backup.
func (k deleter) checkUnused(ctx context.Context, p plan) error {
	g, err := k.Lookup().Identify(ctx, lookup.Query{Name: p.Guest, UUID: p.UUID})
	if api.KindOf(err) == api.KindNotFound {
		return nil
	}
	for _, c := range g.Copies {
		if c.Running() || c.LastRun.After(p.Planned) {
			return deps.InUse("it has been started on %s since the command was interrupted", c.Host)
		}
		for _, d := range c.Disks {
			v, unknown := k.Engine.Lookup(ctx, d.Top())
			if unknown == nil && d.Writable && !slices.ContainsFunc(p.Images, func(im image) bool { return im.ID == v.ID }) {
				return deps.InUse("its definition on %s has got the volume %s since the command was interrupted", c.Host, v.Name())
			}
		}
	}
	return err
}

// removeVolumes zeroes and removes the volumes. A volume without the command's tags may have new content, unless the
// command has held it all along.
func (k deleter) removeVolumes(ctx context.Context, c command.Command, p plan, doomed []model.Volume) (err error) {
	w := activation.Work{Key: c.Key}
	held := map[model.VolumeID]bool{}
	for _, v := range doomed {
		held[v.ID] = k.Holds(w, v)
	}
	if slices.Contains(slices.Collect(maps.Values(held)), false) {
		if err = k.Engine.AcquireAll(ctx, w, doomed); err == nil {
			doomed, err = k.existing(ctx, p, isDoomed)
		}
		if err != nil {
			return err
		}
	}
	for _, v := range doomed {
		if marked := v.HasTag(p.mark(c.Key)); !v.HasTag(model.TagIncomplete+c.Key) && (marked || !held[v.ID]) {
			return deps.InUse("%s may have been modified while the command was interrupted", v.Name())
		}
	}
	if err := k.markAll(ctx, w, p, doomed); err != nil {
		return err
	}
	if p.zeroes() {
		if err := k.zero(ctx, c, p, doomed); err != nil {
			return err
		}
		view.Refresh(ctx)
	}
	return k.Engine.RemoveAll(ctx, w, doomed, model.TagIncomplete+c.Key)
}

// zero starts the job that zeroes the volumes, and returns nil once that has succeeded.
func (k deleter) zero(ctx context.Context, c command.Command, p plan, doomed []model.Volume) error {
	r, err := k.Jobs.Status(ctx, c.Key)
	switch {
	case err != nil:
		return deps.Undetermined("%v", err)
	case r.State == job.Running:
		return deps.ErrZeroing
	case r.OK():
		return nil
	case r.Why == job.Missing && c.Cancelled == "":
		var steps []job.Step
		for _, v := range doomed {
			if slices.ContainsFunc(p.Images, func(im image) bool { return im.ID == v.ID && im.Zero }) {
				steps = append(steps, step.ZeroSteps(deps.Device(v.Name()), v.ID.DMUUID(), 0, v.Size, 0, p.Discard)...)
			}
		}
		if err = deps.StartJob(ctx, k.Jobs, c.Key, "zero the volumes of guest "+p.Guest, steps); err == nil {
			return deps.ErrZeroing
		}
	}
	r, running := deps.JobResult(ctx, k.Jobs, c.Key)
	if running != nil {
		return deps.Undetermined("%v", running)
	}
	return errors.New("its volumes were not zeroed: " + deps.FailureReason(k.Jobs, c, r, err))
}

// release turns what stays of the guest's volumes into ordinary ones, whose tags state their format.
func (k deleter) release(ctx context.Context, w activation.Work, p plan) error {
	layer := model.TagLayer + p.UUID
	groups := map[string][]model.Volume{} // by the tags to add
	for _, im := range p.Images {
		vols, err := k.existing(ctx, p, func(o image) bool { return o.Name == im.Name })
		if err != nil {
			return err
		}
		if len(vols) == 0 || !im.Own && !im.Spared && !vols[0].HasTag(layer) {
			continue
		}
		missing := slices.DeleteFunc(slices.Clone(im.Tags), func(tag string) bool {
			prefix, _, _ := strings.Cut(tag, "=")
			_, stated := vols[0].HasTagOf(prefix + "=")
			return stated
		})
		groups[strings.Join(missing, " ")] = append(groups[strings.Join(missing, " ")], vols[0])
	}
	for _, add := range slices.Sorted(maps.Keys(groups)) {
		if err := k.Engine.RetagAll(ctx, w, groups[add], strings.Fields(add), []string{layer, model.TagModified}); err != nil {
			return err
		}
	}
	return nil
}

func (k deleter) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	var p plan
	if len(c.Plan) == 0 {
		return deps.NeverAcknowledged(c, "'virtlvm guest list --all'"), nil
	}
	if err := deps.DecodePlan(c, &p); err != nil {
		return command.Verdict{}, err
	}
	doomed, err := k.existing(ctx, p, isDoomed)
	if err != nil {
		return command.Verdict{}, err
	}
	if len(p.doomed()) == 0 && slices.Equal(p.Hosts, []string{c.Executor}) {
		return deps.NotYet("only %s defines guest %s, and it is unavailable", c.Executor, p.Guest), nil
	}
	committed, err := k.committed(ctx, c, p, doomed, nil)
	if err != nil {
		return command.Verdict{}, err
	}
	if !committed {
		return deps.NotDone("%s became unavailable before it had deleted anything of guest %s; repeat the command", c.Executor, p.Guest), nil
	}
	_, err = k.find(ctx, lookup.Query{Name: p.Guest, UUID: p.UUID})
	if api.KindOf(err) == api.KindNotFound && len(doomed) == 0 {
		api.Warn(ctx, api.WarnNotUpdated, c.Executor, "%s became unavailable, and removes its copy of the guest when it returns", c.Executor)
		return deps.Done("%s", p.summary()), nil
	}
	return deps.NotDone("the deletion of guest %s is incomplete, because %s became unavailable; to finish it, repeat the command on any host", p.Guest, c.Executor), nil
}

func (deleter) Result(_ context.Context, _ command.Command, p plan) any { return p.result() }

func (p plan) result() api.GuestDeleteResult {
	r := api.GuestDeleteResult{Guest: p.Guest, UUID: p.UUID}
	for _, im := range p.Images {
		if im.Stays == "" {
			r.Deleted = append(r.Deleted, im.Name)
		} else {
			r.Kept = append(r.Kept, api.KeptImage{Volume: im.Name, Reason: im.Stays})
		}
	}
	return r
}

func (p plan) summary() string {
	r, text := p.result(), "deleted guest "+p.Guest
	if len(r.Deleted) > 0 {
		text += " with " + strings.Join(r.Deleted, ", ")
	}
	for i, kept := range r.Kept {
		if i > 0 && r.Kept[i-1].Reason == kept.Reason {
			text += ", " + kept.Volume
		} else {
			text += "; kept " + kept.Volume
		}
		if i == len(r.Kept)-1 || r.Kept[i+1].Reason != kept.Reason {
			text += fmt.Sprintf(" (%s)", kept.Reason)
		}
	}
	return strings.Join(append([]string{text}, p.Notes...), "; ")
}
