package withvolumes

import (
	"cmp"
	"context"
	"path/filepath"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/guest/migrate"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/prereq"
)

// planner builds the plan of one command.
type planner struct {
	Mover
	args api.GuestMoveArgs
	dom  *domain.Domain // the running guest, or the stopped one's definition
	live bool
	plan Plan
	// unmatched are the values of --disk that no disk has matched yet.
	unmatched []string
	// liveObstacle is set in a preview if the running guest must be stopped first. It is the refusal of a submission.
	liveObstacle error
}

var errIncompleteAnswer = api.Errorf(api.KindInternal, "the destination's answer is incomplete; compare %s on both hosts",
	api.Advise("virtlvm version"))

// Plan plans the copies and the migration.
func (k Mover) Plan(ctx context.Context, args api.GuestMoveArgs) (command.Plan, error) {
	if err := checkArgs(args); err != nil {
		return command.Plan{}, err
	}
	if err := k.checkGuest(ctx, args); err != nil {
		return command.Plan{}, err
	}
	dom, live, err := k.Local().Find(args.Guest)
	if err != nil {
		return command.Plan{}, err
	}

	planner := &planner{Mover: k, args: args, dom: dom, live: live, unmatched: slices.Clone(args.Disks)}
	whole, err := planner.planWhole(ctx)
	if planner.liveObstacle == nil {
		return whole, err
	}
	if err != nil { // stopping the guest would not suffice
		return command.Plan{}, planner.liveObstacle
	}
	whole.Stop = command.RequiredStop{Guest: args.Guest, Obstacle: planner.liveObstacle}
	return whole, nil
}

func (pl *planner) planWhole(ctx context.Context) (command.Plan, error) {
	if err := refuse.TimeoutAsRefusal(pl.planCopies(ctx)); err != nil {
		return command.Plan{}, pl.refusal(err)
	}
	whole, err := pl.planMigration(ctx)
	if api.KindOf(err) == api.KindUnsupported && pl.assumeStop(ctx, err) {
		return pl.planMigration(ctx)
	}
	return whole, err
}

// migratesLive reports whether the guest runs, and is not taken for stopped.
func (pl *planner) migratesLive() bool { return pl.live && pl.liveObstacle == nil }

// assumeStop lets a preview go on with a cold migration after the live one was refused. It reports whether it has.
func (pl *planner) assumeStop(ctx context.Context, refusal error) bool {
	if !pl.migratesLive() || !command.AssumesStop(ctx) {
		return false
	}
	pl.liveObstacle = refusal
	for i := range pl.plan.Images {
		pl.plan.Images[i].Copy.Mirrored = false
	}
	return true
}

func (pl *planner) refusal(err error) error {
	return api.Errorf(api.KindOf(err), "cannot migrate %s to %s: %v", pl.args.Guest, pl.args.ToHost, err)
}

func checkArgs(args api.GuestMoveArgs) error {
	if err := api.CheckHostName(args.ToHost); err != nil {
		return refuse.BadRequest("%v", err)
	}
	switch {
	case args.ToVG != "" && args.ToDir != "":
		return refuse.BadRequest("--to-vg and --to-dir cannot be used together")
	case args.ToDir != "" && !filepath.IsAbs(args.ToDir):
		return refuse.BadRequest("invalid directory %q; specify an absolute path on %s", args.ToDir, args.ToHost)
	case args.Format != "":
		return refuse.BadRequest("--to-format cannot be used with --to-host; convert the disks in a separate move")
	}
	return nil
}

// checkGuest fails unless this host has the current copy of the guest, and the guest can leave it.
func (k Mover) checkGuest(ctx context.Context, args api.GuestMoveArgs) error {
	if err := migrate.CheckDeparture(ctx, k.Deps, args.Guest, args.ToHost, "; omit --to-host to move only its disks"); err != nil {
		return err
	}
	guest, err := k.Lookup().Resolve(ctx, args.Guest)
	if err != nil {
		return err
	}
	if err := guest.CheckCurrent(); err != nil {
		return err
	}
	if err := guest.CheckNotSaved(); err != nil {
		return err
	}
	return guest.CheckNotStale()
}

// planCopies decides which images are copied, and where to.
func (pl *planner) planCopies(ctx context.Context) error {
	if err := pl.checkDestination(ctx); err != nil {
		return err
	}

	for _, disk := range pl.dom.Disks {
		if err := pl.planDisk(ctx, disk); err != nil {
			return ofDisk(disk.Target, err)
		}
	}
	if len(pl.unmatched) > 0 {
		return refuse.BadRequest("it has no disk %s", pl.unmatched[0])
	}
	pl.plan.Images = append(pl.plan.templates(), pl.plan.disks()...)

	if err := pl.place(ctx); err != nil {
		return err
	}
	return pl.checkDefinition(ctx)
}

// checkDestination fails if the destination is unknown or unreachable, before any disk is blamed for that.
func (pl *planner) checkDestination(ctx context.Context) error {
	if _, err := pl.URI(ctx, pl.args.ToHost); err != nil { // reports an unknown host
		return err
	}
	_, err := pl.askSeen(ctx, nil)
	return err
}

// askSeen asks the destination which images it has. The answer has one element for each need.
func (pl *planner) askSeen(ctx context.Context, needs []prereq.Need) ([]bool, error) {
	seen, err := callSees.Do(ctx, pl.peers(), pl.args.ToHost, prereq.Query{Needs: needs})
	if err != nil {
		return nil, err
	}
	if len(seen) != len(needs) {
		return nil, errIncompleteAnswer
	}
	return seen, nil
}

// place has the destination check the copies, and links each overlay to the copy of its backing image.
func (pl *planner) place(ctx context.Context) error {
	wanted := placement{VG: pl.args.ToVG, Dir: pl.args.ToDir, ByRoot: command.ByRoot(ctx), Copies: pl.plan.copies()}
	if member, isMember := command.MemberOf(ctx); isMember {
		wanted.User = cmp.Or(member.Name, command.Nameless)
	}
	placed, err := callPlace.Do(ctx, pl.peers(), pl.args.ToHost, wanted)
	if api.KindOf(err) == api.KindBadRequest && pl.assumeStop(ctx, pl.refusal(err)) { // a copy that QEMU fills needs more
		return pl.place(ctx)
	}
	if err != nil {
		return err
	}
	if len(placed) != len(wanted.Copies) {
		return errIncompleteAnswer
	}
	for i := range placed {
		pl.plan.Images[i].Copy = placed[i]
	}

	for _, img := range pl.plan.Images {
		for i, backing := range img.Below {
			img.Below[i].Path = cmp.Or(pl.plan.newPath(backing.Path), backing.Path)
		}
	}
	return nil
}

// checkDefinition refuses the copies if libvirt would not accept a definition with their paths.
func (pl *planner) checkDefinition(ctx context.Context) error {
	dom, err := pl.Local().Definition(pl.dom.Name, pl.dom.UUID)
	if err != nil {
		return err
	}
	if dom == nil { // the destination's libvirt checks a transient guest before it accepts the migration
		return nil
	}

	before, err := pl.Local().Document(dom.Name)
	if err != nil {
		return err
	}
	after, err := pl.relocate(pl.plan, before)
	if err != nil {
		return err
	}
	if err := pl.Editor().Check(ctx, before, after); err != nil {
		return refuse.Unsupported("%v", err)
	}
	return nil
}

// planMigration adds the migration of everything that is not copied, and returns the plan of the whole command.
func (pl *planner) planMigration(ctx context.Context) (command.Plan, error) {
	plan := &pl.plan
	var copiedPaths []string
	for _, img := range plan.Images {
		copiedPaths = append(copiedPaths, img.Layer.Path)
	}

	options := pl.args.MigrationOptions
	options.AutoConverge = options.AutoConverge && pl.migratesLive()
	args := api.MigrateArgs{
		Guest:            pl.args.Guest,
		To:               pl.args.ToHost,
		Persistent:       true,
		UndefineSource:   true,
		Offline:          !pl.migratesLive(),
		With:             pl.args.With,
		MigrationOptions: options,
	}
	whole, err := pl.migration().PlanWithout(ctx, args, copiedPaths)
	if err != nil {
		return command.Plan{}, err
	}
	plan.MigrationPlan = whole.Record.(migrate.MigrationPlan)
	if plan.Offline {
		plan.Stateful = true // so that virsh does not undefine the guest before the last checks
	}

	for _, img := range plan.Images {
		// The image is copied, so its lock is not handed over.
		plan.Volumes = slices.DeleteFunc(plan.Volumes, func(name string) bool { return name == img.name() })
		whole.Volumes = slices.DeleteFunc(whole.Volumes, func(row api.PlannedVolume) bool { return row.Volume == img.name() })
		whole.Volumes = append(whole.Volumes, plan.row(img))

		isTarget := slices.ContainsFunc(whole.Targets, func(target command.Target) bool { return target.Volume == img.ID })
		if img.managed() && !isTarget {
			whole.Targets = append(whole.Targets, command.Target{Volume: img.ID, Name: img.name(), Shared: img.Copy.Template})
		}
	}
	whole.Once = true
	whole.Record = plan
	return whole, nil
}

// row describes the copy of an image for --plan.
func (p Plan) row(img image) api.PlannedVolume {
	row := api.PlannedVolume{
		Volume: img.name(),
		Guest:  p.Guest,
		Disk:   img.Disk,
		Tier:   api.TierFull,
		To:     img.Copy.name(),
		Bytes:  img.Copy.Size,
	}
	switch {
	case img.Copy.Exists:
		row.Tier = api.TierLightweight
		row.Bytes = 0
		row.Reason = p.To + " has a template of that name, which is compared and reused"
	case img.Copy.Template:
		row.Reason = "read-only image; it is copied to " + p.To + " once, and the source remains usable"
	case img.Copy.Mirrored:
		row.Reason = "QEMU copies the disk to " + p.To + " during the live migration"
	default:
		row.Reason = "the disk is copied to " + p.To + " and verified"
	}
	return row
}
