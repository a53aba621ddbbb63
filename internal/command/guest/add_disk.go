package guest

import (
	"cmp"
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/view"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/command/shared/sequence"
	"virtlvm/internal/libvirt/domain"
)

// addDisk implements guest.add-disk.
//
// Steps:
//  1. volume.create creates a thin volume that belongs to the guest, and is encrypted if the guest is.
//  2. guest.attach adds it to the definition, and to the guest if that is running.
//  3. If that has failed, volume.delete removes the volume, unless the guest has it after all.
//
// Commit point: that of step 2.
//
// After a crash: a restarted daemon continues. After a restart of the host no further step begins, so an empty, unattached
// volume can remain, which the result names.
type addDisk struct{ sequence.Runner }

// addDiskPlan is the stored plan.
type addDiskPlan struct {
	Create api.CreateArgs `json:"create"`
	Attach api.AttachArgs `json:"attach"`
	// AnyTarget lets the attachment choose the target again, under the lock of the guest.
	AnyTarget bool `json:"any_target,omitempty"`
}

func (k addDisk) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.AddDiskArgs, addDiskPlan]{
		Brief: true,
		Place: func(ctx context.Context, a api.AddDiskArgs) (string, error) {
			return k.Lookup().Place(ctx, a.Guest)
		},
		Plan:      k.plan,
		Explain:   k.explain,
		Work:      kind.Always(sequence.Work(k.Runner, k.finish)),
		Judge:     k.judge,
		Unplanned: func(a api.AddDiskArgs) addDiskPlan { return addDiskPlan{Attach: api.AttachArgs{Guest: a.Guest}} },
	})
}

func (k addDisk) plan(ctx context.Context, a api.AddDiskArgs) (command.Plan, error) {
	attach := attachPlan{AttachArgs: api.AttachArgs{Guest: a.Guest, Volume: "a new disk", Target: a.Target, Bus: a.Bus, Config: a.Config}}
	s, err := subjectOf(ctx, k.Deps, a.Guest, !a.Config, &attach.Live, &attach.Config)
	if err != nil {
		return command.Plan{}, err
	}
	if err := (guestAttach{k.Deps}).checkResumable(attach); err != nil {
		return command.Plan{}, err
	}
	err = guestAttach{k.Deps}.planSlot(&attach, s)
	stop, err := s.deferToStop(ctx, err, attach.Config)
	if err != nil {
		return command.Plan{}, err
	}
	vg, err := k.vgFor(ctx, a, s.defined)
	if err != nil {
		return command.Plan{}, err
	}

	secret, err := k.DiskSecrets().NewDiskSecret(ctx, a.Encrypting, s.defined, s.running)
	if err != nil {
		return command.Plan{}, err
	}
	encrypting := api.Encrypting{Secret: secret, Unencrypted: secret == ""}

	volume := k.Destinations().NewDiskName(ctx, vg, a.Guest, attach.Target)
	plan := addDiskPlan{
		Create: api.CreateArgs{Volume: volume, Size: a.Size, Thin: true, Owner: s.uuid, Encrypting: encrypting},
		Attach: api.AttachArgs{Guest: a.Guest, Volume: volume, Target: attach.Target, Bus: a.Bus, Config: a.Config, Persistent: !a.Config},
	}
	plan.AnyTarget = a.Target == ""
	if _, err := k.Commands().Preview(ctx, command.NewRequest(api.KindVolumeCreate, k.Host, plan.Create)); err != nil {
		return command.Plan{}, err
	}

	if g, err := k.Lookup().Resolve(ctx, a.Guest); err == nil && g.CheckNotSaved() != nil {
		api.Warn(ctx, api.WarnState, "", "guest %s resumes from its saved memory without the disk, and gets it at the next boot", a.Guest)
	}
	// The guest itself is a target of step 2.
	targets := []command.Target{command.GuestTarget("new disk of "+s.uuid, a.Guest)}
	note := "guest " + a.Guest + " gets the thin volume " + volume + " of " + api.FormatSize(a.Size) + " as disk " + attach.Target
	if secret != "" {
		note += ", encrypted with secret " + secret
	}
	return command.Plan{Targets: targets, Record: plan, Notes: []string{note}, Stop: stop, Backend: true, Once: true}, nil
}

func (k addDisk) vgFor(ctx context.Context, a api.AddDiskArgs, dom *domain.Domain) (string, error) {
	if a.VG != "" {
		return a.VG, nil
	}
	vg, err := k.GuestDisks().FirstVG(ctx, dom, dom.Disks)
	if err == nil && vg == "" {
		return "", refuse.BadRequest("guest %s has no disk in a volume group; specify one with --vg", a.Guest)
	}
	return vg, err
}

func (k addDisk) finish(ctx context.Context, r *kind.Run[addDiskPlan]) error {
	p := r.Plan
	attach := p.Attach
	if p.AnyTarget {
		attach.Target = ""
	}
	steps := newVolume{
		Runner: k.Runner,
		create: command.NewRequest(api.KindVolumeCreate, k.Host, p.Create),
		attach: command.NewRequest(api.KindGuestAttach, k.Host, attach),
		volume: p.Create.Volume,
		action: "add a disk to guest " + p.Attach.Guest,
		note:   p.encryptionNote(),
	}
	outcome := steps.advance(ctx, r.Attempt)
	if kind.OutcomeOf(outcome) != command.NotDone {
		return outcome
	}
	if k.createUnderAnotherName(ctx, r.Command, p) {
		return sequence.StepRuns()
	}
	return cmp.Or(ctx.Err(), outcome)
}

// createUnderAnotherName repeats step 1 if a command on another host has taken the name of the volume first. It reports whether
// it has; otherwise, the first failure stands.
func (k addDisk) createUnderAnotherName(ctx context.Context, c command.Command, p addDiskPlan) bool {
	steps, _, err := k.Steps(ctx, c)
	hasCreatedVolume := slices.ContainsFunc(steps, func(step command.Child) bool { return step.Status == command.ChildDone })
	if err != nil || hasCreatedVolume || k.Halted(c) != "" {
		return false
	}

	const maxAttempts = 5
	next, err := command.Replan[addDiskPlan](view.New(ctx))
	if err != nil || next.Create.Volume == p.Create.Volume || len(steps) >= maxAttempts {
		return false
	}
	if err := command.Amend(ctx, next); err != nil {
		return false
	}
	return k.Submit(ctx, c, steps, command.NewRequest(api.KindVolumeCreate, k.Host, next.Create)) == nil
}

func (p addDiskPlan) encryptionNote() string {
	if p.Create.Secret == "" {
		return ""
	}
	return "it is encrypted with secret " + p.Create.Secret
}

// judge always finds a failure, because only the executor's libvirt knows how far the attachment has come.
func (addDisk) judge(_ context.Context, r *kind.Run[addDiskPlan]) error {
	return kind.Failed("%s became unavailable; before you repeat the command, look for the disk with %s",
		r.Executor, api.Advise("virtlvm volume list --guest %s", r.Plan.Attach.Guest))
}
