package volume

import (
	"context"
	"errors"
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/inventory"
)

// volumeTemplate implements volume.template. Finish changes the tags in one step, while it holds the volume.
type volumeTemplate struct{ deps.Deps }

// templatePlan is the stored plan.
type templatePlan struct {
	api.TemplateArgs
	ID model.VolumeID `json:"id"`
	// Note describes the consequences for the administrator. It is stored with the separator that joins it to the result.
	Note string `json:"note,omitempty"`

	consequence string // Note without that separator, for Explain
}

func (p *templatePlan) setNote(format string, args ...any) {
	p.consequence = fmt.Sprintf(format, args...)
	p.Note = "; " + p.consequence
}

// role returns the role in which the volume is acquired. It excludes writers from a new template, and all users from a former one.
func (p templatePlan) role() model.Role {
	if p.Undo {
		return model.RoleWritable
	}
	return model.RoleReadOnly
}

// reached reports whether the volume already has the tags that the command is to give it.
func (p templatePlan) reached(volume model.Volume) bool {
	wantsShared := !p.Undo
	formatMatches := p.Format == "" || volume.Format() == p.Format
	return volume.HasTag(model.TagShared) == wantsShared && !volume.Frozen() && formatMatches
}

// tagChanges returns the tags to add to the volume and to remove from it.
func (p templatePlan) tagChanges(volume model.Volume) (add, remove []string) {
	if p.Undo {
		remove = []string{model.TagShared, model.TagFrozen, model.TagFormat + storage.Raw}
		if volume.FormerTemplate() { // it must neither get its name back, nor be pruned
			remove = append(remove, model.TagFormerTemplate, volume.Edition().Tag())
		}
		return nil, remove
	}

	add = []string{model.TagShared}
	if p.Format != "" {
		add = append(add, model.TagFormat+p.Format)
	}
	if !volume.Template() && volume.HasTag(model.TagFormerTemplate) { // release 0.6.0 has made it an ordinary volume
		remove = append(remove, model.TagFormerTemplate, volume.Edition().Tag())
	}
	if volume.Frozen() {
		remove = append(remove, model.TagFrozen)
	}
	if old := volume.Format(); old != "" && old != p.Format {
		remove = append(remove, model.TagFormat+old)
	}
	return add, remove
}

func (p templatePlan) done() error {
	if p.Undo {
		return kind.Done("%s is an ordinary volume", p.Volume)
	}
	undo := api.Advise("virtlvm volume template --undo %s", p.Volume)
	return kind.WithNotes(kind.Done("%s is a template", p.Volume), command.NoteOf(p.Note, undo))
}

type templateRun = kind.Run[templatePlan]

func (k volumeTemplate) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.TemplateArgs, templatePlan]{
		Place: func(ctx context.Context, args api.TemplateArgs) (string, error) {
			return k.Locking().HolderOf(ctx, args.Volume), nil
		},
		Plan:      k.Plan,
		Explain:   k.Explain,
		Action:    func(plan templatePlan) string { return "change the template status of " + plan.Volume },
		Work:      kind.Direct(k.finish),
		Judge:     k.judge,
		Unplanned: func(args api.TemplateArgs) templatePlan { return templatePlan{TemplateArgs: args} },
		Result: func(_ context.Context, r *templateRun) any {
			return api.TemplateResult{Volume: r.Plan.Volume, Template: !r.Plan.Undo}
		},
	})
}

func (k volumeTemplate) Plan(ctx context.Context, args api.TemplateArgs) (command.Plan, error) {
	if args.Undo && args.Format != "" {
		return command.Plan{}, refuse.BadRequest("--format cannot be used with --undo")
	}
	volume, err := k.Engine.Lookup(ctx, args.Volume)
	if err != nil {
		return command.Plan{}, err
	}

	args.Volume = volume.Name()
	plan := templatePlan{TemplateArgs: args, ID: volume.ID}
	mustStop, err := k.check(ctx, &plan, volume, command.AssumesStop(ctx))
	if err != nil {
		return command.Plan{}, err
	}
	if !plan.reached(volume) && mustStop == "" {
		if err := k.Engine.Free(ctx, activation.Owner{}, volume, plan.role()); err != nil {
			return command.Plan{}, err
		}
	}
	targets := []command.Target{command.VolumeTarget(volume, false)}
	return command.Plan{Targets: targets, Record: plan, Stop: command.RequiredStop{Guest: mustStop}}, nil
}

// check validates the change. For a new template, it also completes the plan's format and note. It refuses the volume of a running
// guest, except for a preview, for which it returns that guest's name.
func (k volumeTemplate) check(ctx context.Context, plan *templatePlan, volume model.Volume, forPreview bool) (mustStop string, err error) {
	if !plan.Undo {
		return k.checkNewTemplate(ctx, plan, volume, forPreview)
	}
	if plan.reached(volume) {
		return "", nil
	}
	return "", k.Engine.Describe(ctx, volume, "").Check(storage.Unprotect)
}

// checkNewTemplate validates a future template and determines the format to record, which must outlive the guest that declares it.
func (k volumeTemplate) checkNewTemplate(
	ctx context.Context, plan *templatePlan, volume model.Volume, forPreview bool,
) (mustStop string, err error) {
	content, describeErr := k.Sources().Describe(ctx, volume, plan.Format, storage.Protect)
	if err := managedlv.CheckCurrent(volume); err != nil {
		return "", err
	}
	if describeErr != nil {
		return "", describeErr
	}

	for _, use := range content.Uses {
		isWritableDisk := use.Part == api.PartDisk && use.Role == string(model.RoleWritable)
		if !isWritableDisk {
			continue
		}
		if use.Running && !forPreview {
			return "", refuse.InUse("%s %s; shut down the guest first", volume.Name(), storage.Describe(use))
		}
		if use.Running {
			mustStop = use.Guest
		}
		plan.setNote("guest %s can be cloned, but cannot start until you run %s",
			use.Guest, api.Advise("virtlvm volume template --undo %s", volume.Name()))
	}

	// A guest can forge a qcow2 header, so only the absence of one is evidence.
	if content.Declared || lacksQcow2Header(ctx, k.Deps, volume) {
		plan.Format = content.Image.Format
	} else {
		plan.setNote("its format is not declared, so overlays will treat it as qcow2 unless you repeat the command with --format")
	}
	return mustStop, nil
}

func lacksQcow2Header(ctx context.Context, d deps.Deps, volume model.Volume) bool {
	return errors.Is(d.Engine.Describe(ctx, volume, storage.Qcow2).HeaderErr, storage.ErrFormat)
}

func (k volumeTemplate) finish(ctx context.Context, r *templateRun) error {
	if err := k.apply(ctx, r.Owner(), r.Plan); err != nil {
		return r.Fail(ctx, err)
	}
	return r.Plan.done()
}

// apply changes the tags, unless that has been done. It repeats the checks of Plan under the lock.
func (k volumeTemplate) apply(ctx context.Context, work activation.Owner, plan templatePlan) error {
	volume, err := managedlv.LookupPlanned(ctx, k.Engine, plan.Volume, plan.ID)
	if err != nil {
		return err
	}
	if plan.reached(volume) {
		return nil
	}

	volume, err = managedlv.AcquirePlanned(ctx, k.Engine, work, plan.Volume, plan.ID, plan.role())
	if err != nil {
		return err
	}
	if _, err := k.check(ctx, &plan, volume, false); err != nil {
		return err
	}

	add, remove := plan.tagChanges(volume)
	return k.Engine.Retag(ctx, work, volume, add, remove)
}

// judge uses the tags, which are the same on every host.
func (k volumeTemplate) judge(ctx context.Context, r *templateRun) error {
	volume, err := k.Engine.Lookup(ctx, r.Plan.Volume)
	if err != nil && !inventory.IsGone(err) {
		return err
	}

	exists := err == nil
	if exists && r.Plan.reached(volume) {
		return r.Plan.done()
	}
	return kind.Failed("cannot change the template status of %s: %s became unavailable; repeat the command", r.Plan.Volume, r.Executor)
}
