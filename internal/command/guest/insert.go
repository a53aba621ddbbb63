package guest

import (
	"cmp"
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/imageimport"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/command/shared/sequence"
	"virtlvm/internal/command/shared/stopfirst"
	"virtlvm/internal/disk/storage"
)

// insert implements guest.insert. It runs on the host that has the file.
//
// Steps:
//  1. volume.import copies the file to a volume that is tagged as a medium of the guest.
//  2. guest.attach inserts it, on the host where the guest is by then.
//  3. If that has failed, volume.delete removes the volume, unless the guest has it after all.
//
// Commit point: that of step 2.
//
// After a crash: a restarted daemon continues. After a restart of the host no further step begins, so the volume can remain
// until the guest is deleted. The result names it.
type insert struct{ sequence.Runner }

// insertPlan is the stored plan.
type insertPlan struct {
	Import api.ImportArgs `json:"import"`
	Attach api.AttachArgs `json:"attach"`

	drive plannedDrive // only for Explain
}

// plannedDrive is where a guest would take a medium now.
type plannedDrive struct {
	UUID   string `json:"uuid"`
	Target string `json:"target"`
	Medium string `json:"medium,omitempty"` // the one that would be replaced
	VG     string `json:"vg,omitempty"`     // of the guest's first disk
}

var callDrive = api.PeerCall[api.AttachArgs, plannedDrive]{Path: "/v1/peer/guest/drive"}

// planDrive makes those checks of guest.attach that do not need the volume, so that a refusal comes before the copy.
func (k guestAttach) planDrive(ctx context.Context, _ string, args api.AttachArgs) (plannedDrive, error) {
	plan := attachPlan{AttachArgs: args}
	s, err := subjectOf(ctx, k.Deps, args.Guest, false, &plan.Live, &plan.Config)
	if err != nil {
		return plannedDrive{}, err
	}
	plan.UUID = s.uuid
	plan.Persistent = !args.Live && !args.Config
	if err := k.planMedium(ctx, &plan, s); err != nil {
		return plannedDrive{}, err
	}
	if err := k.planSlot(&plan, s); err != nil {
		return plannedDrive{}, err
	}

	dom := cmp.Or(s.running, s.defined)
	vg, err := k.GuestDisks().FirstVG(ctx, dom, dom.Disks)
	return plannedDrive{UUID: s.uuid, Target: plan.Target, Medium: plan.previousMedium, VG: vg}, err
}

// declare has no Place, because the path is meaningful only on the host that was asked.
func (k insert) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.InsertArgs, insertPlan]{
		Plan:      k.plan,
		Explain:   k.explain,
		Work:      kind.Always(sequence.Work(k.Runner, k.finish)),
		Judge:     k.judge,
		Unplanned: func(args api.InsertArgs) insertPlan { return insertPlan{Attach: api.AttachArgs{Guest: args.Guest}} },
	})
}

func (k insert) plan(ctx context.Context, args api.InsertArgs) (command.Plan, error) {
	if args.File == "" {
		return command.Plan{}, refuse.BadRequest("no file is specified")
	}
	attach := api.AttachArgs{Guest: args.Guest, Volume: args.File, Target: args.Target, Live: args.Live, Config: args.Config, CDROM: true}
	drive, stop, err := k.findDriveOrStop(ctx, attach)
	if err != nil {
		return command.Plan{}, err
	}
	vg := cmp.Or(args.VG, drive.VG)
	if vg == "" {
		return command.Plan{}, refuse.BadRequest("guest %s has no disk in a volume group; specify one with --vg", args.Guest)
	}

	attach.Volume = k.Destinations().NewDiskName(ctx, vg, args.Guest, drive.Target)
	plan := insertPlan{
		Import: api.ImportArgs{Source: args.File, Volume: attach.Volume, ToFormat: storage.Raw, MediumOf: drive.UUID},
		Attach: attach,
		drive:  drive,
	}
	files := imageimport.Planner{Deps: k.Deps} // unlike a preview of step 1, it sees the caller's rights
	if _, err := files.File(ctx, plan.Import, 0); err != nil {
		return command.Plan{}, err
	}
	// The guest itself is a target of step 2.
	targets := []command.Target{command.GuestTarget("new medium of "+drive.UUID, args.Guest)}
	return command.Plan{Targets: targets, Record: plan, Stop: stop, Backend: true, Once: true}, nil
}

// findDriveOrStop is findDrive. If only the running guest is in the way, a preview gets the drive in its definition.
func (k insert) findDriveOrStop(ctx context.Context, args api.AttachArgs) (_ plannedDrive, none command.RequiredStop, _ error) {
	drive, refusal := k.findDrive(ctx, args)
	if refusal == nil || args.Live || !command.AssumesStop(ctx) {
		return drive, none, refusal
	}
	guest, err := k.Lookup().Resolve(ctx, args.Guest)
	if err != nil || !stopfirst.Applies(ctx, guest) {
		return plannedDrive{}, none, refusal
	}
	args.Config = true
	drive, err = k.findDrive(ctx, args)
	if err != nil {
		return plannedDrive{}, none, refusal
	}
	return drive, command.RequiredStop{Guest: guest.Name, Obstacle: refusal}, nil
}

// findDrive asks the guest's host. Its warnings are dropped, because step 2 repeats them.
func (k insert) findDrive(ctx context.Context, args api.AttachArgs) (plannedDrive, error) {
	host, err := k.Lookup().Place(ctx, args.Guest)
	if err != nil {
		return plannedDrive{}, err
	}
	ctx = api.WithWarnings(ctx, func(api.Warning) {})
	if host == "" || host == k.Host {
		return guestAttach{k.Deps}.planDrive(ctx, k.Host, args)
	}
	return callDrive.Do(ctx, k.Peers, host, args)
}

func (insert) explain(_ context.Context, d *command.Description, plan insertPlan) error {
	guest := command.GuestObject(plan.Attach.Guest, plan.drive.UUID)
	change := d.Change(guest, nameOfDrive(plan.drive.Target, true), plan.drive.Medium, "a copy of "+plan.Import.Source)
	change.Detail = plan.Import.Volume
	return nil
}

func (k insert) finish(ctx context.Context, r *kind.Run[insertPlan]) error {
	plan := r.Plan
	steps := newVolume{
		Runner: k.Runner,
		create: command.NewRequest(api.KindVolumeImport, k.Host, plan.Import),
		attach: command.NewRequest(api.KindGuestAttach, "", plan.Attach),
		volume: plan.Import.Volume,
		action: "insert " + plan.Import.Source + " into guest " + plan.Attach.Guest,
		note:   "the volume is a copy of " + plan.Import.Source + ", and is deleted with the guest",
	}
	return steps.advance(ctx, r.Attempt)
}

// judge always finds a failure, because only the executor knows how far the steps have come.
func (insert) judge(_ context.Context, r *kind.Run[insertPlan]) error {
	return kind.Failed("%s became unavailable; before you repeat the command, look for the medium with %s",
		r.Executor, api.Advise("virtlvm guest show %s", r.Plan.Attach.Guest))
}
