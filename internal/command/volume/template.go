package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
)

// volumeTemplate implements volume.template. Finish changes the tags in one step, while it holds the volume.
type volumeTemplate struct{ deps.Deps }

// templatePlan is the stored plan.
type templatePlan struct {
	api.TemplateArgs
	ID model.VolumeID `json:"id"`
	// Note describes the consequences for the administrator.
	Note string `json:"note,omitempty"`
}

// role excludes writers from a new template, and all users from a former one.
func (p templatePlan) role() model.Role {
	if p.Undo {
		return model.RoleWritable
	}
	return model.RoleReadOnly
}

func (p templatePlan) reached(v model.Volume) bool {
	return v.HasTag(model.TagShared) != p.Undo && !v.Frozen() && (p.Format == "" || v.Format() == p.Format)
}

func (p templatePlan) done() command.Verdict {
	if p.Undo {
		return deps.Done("%s is an ordinary volume", p.Volume)
	}
	return deps.Done("%s is a template%s", p.Volume, p.Note)
}

func (k volumeTemplate) Plan(ctx context.Context, a api.TemplateArgs) (command.Plan, error) {
	if a.Undo && a.Format != "" {
		return command.Plan{}, deps.BadRequest("--format cannot be used with --undo")
	}
	v, err := k.Engine.Lookup(ctx, a.Volume)
	if err != nil {
		return command.Plan{}, err
	}
	a.Volume = v.Name()
	p := templatePlan{TemplateArgs: a, ID: v.ID}
	if err = k.check(ctx, &p, v); err == nil && !p.reached(v) {
		err = k.Engine.Free(ctx, activation.Work{}, v, p.role())
	}
	if err != nil {
		return command.Plan{}, err
	}
	return command.Plan{Targets: []command.Target{deps.VolumeTarget(v, false)}, Record: p}, nil
}

// check validates the change and determines the format to record, which must outlive the guest that declares it.
func (k volumeTemplate) check(ctx context.Context, p *templatePlan, v model.Volume) error {
	if p.Undo {
		if p.reached(v) {
			return nil
		}
		return k.Engine.Describe(ctx, v, "").Check(storage.Unprotect)
	}
	content, err := k.Describe(ctx, v, p.Format, storage.Protect)
	if err = cmp.Or(deps.CheckCurrent(v), err); err != nil {
		return err
	}
	for _, u := range content.Uses {
		if u.Part != api.PartDisk || u.Role != string(model.RoleWritable) {
			continue
		}
		if u.Running {
			return deps.InUse("%s %s; shut down the guest first", v.Name(), storage.Describe(u))
		}
		p.Note = fmt.Sprintf("; guest %s can be cloned, but cannot start until you run 'virtlvm volume template --undo %s'", u.Guest, v.Name())
	}
	// A guest can forge a qcow2 header, so only the absence of one is evidence.
	if content.Declared || errors.Is(k.Engine.Describe(ctx, v, deps.FormatQcow2).HeaderErr, storage.ErrFormat) {
		p.Format = content.Image.Format
	} else {
		p.Note = "; its format is not declared, so overlays will treat it as qcow2 unless you repeat the command with --format"
	}
	return nil
}

func (k volumeTemplate) Finish(ctx context.Context, c command.Command, p templatePlan, _ command.Status) (command.Verdict, error) {
	switch err := k.apply(ctx, c, p); {
	case deps.OutcomeUnknown(ctx, err):
		return command.Verdict{}, err
	case err != nil:
		return k.Conclude(ctx, c.Key, deps.NotDone("cannot change the template status of %s: %v", p.Volume, err))
	}
	return k.Conclude(ctx, c.Key, p.done())
}

func (k volumeTemplate) apply(ctx context.Context, c command.Command, p templatePlan) error {
	v, err := deps.LookupPlanned(ctx, k.Engine, p.Volume, p.ID)
	if err != nil || p.reached(v) {
		return err
	}
	if c.Cancelled != "" {
		return deps.InUse("it was cancelled: %s", c.Cancelled)
	}
	w := activation.Work{Key: c.Key}
	if v, err = k.Engine.Acquire(ctx, w, p.Volume, p.role()); err != nil {
		return err
	}
	err = deps.Unreplaced(v, p.ID)
	if err == nil {
		err = k.check(ctx, &p, v)
	}
	if err != nil { // checked again under the lock
		return err
	}
	if p.Undo {
		return k.Engine.Retag(ctx, w, v, nil, []string{model.TagShared, model.TagFrozen, model.TagFormat + deps.FormatRaw})
	}
	add, del := []string{model.TagShared}, []string(nil)
	if v.Frozen() {
		del = append(del, model.TagFrozen)
	}
	if p.Format != "" {
		add = append(add, model.TagFormat+p.Format)
	}
	if old := v.Format(); old != "" && old != p.Format {
		del = append(del, model.TagFormat+old)
	}
	return k.Engine.Retag(ctx, w, v, add, del)
}

// Investigate implements deps.Command. It uses the tags, which are the same on every host.
func (k volumeTemplate) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	var p templatePlan
	if err := deps.DecodePlanOrArgs(c, &p, &p.TemplateArgs); err != nil {
		return command.Verdict{}, err
	}
	switch v, err := k.Engine.Lookup(ctx, p.Volume); {
	case err != nil && !deps.IsNotFound(err):
		return command.Verdict{}, err
	case err == nil && p.reached(v):
		return p.done(), nil
	}
	return deps.NotDone("cannot change the template status of %s: %s became unavailable; repeat the command", p.Volume, c.Executor), nil
}

func (k volumeTemplate) Place(ctx context.Context, a api.TemplateArgs) (string, error) {
	return k.HolderOf(ctx, a.Volume), nil
}

func (volumeTemplate) Result(_ context.Context, _ command.Command, p templatePlan) any {
	return api.TemplateResult{Volume: p.Volume, Template: !p.Undo}
}
