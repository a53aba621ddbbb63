package withvolumes

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/guest/migrate"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/prereq"
)

// planner builds the plan of one command.
type planner struct {
	Mover
	args api.GuestMoveArgs
	dom  *domain.Domain
	live bool
	plan Plan
	// unmatched are the values of --disk that no disk has matched yet.
	unmatched []string
}

// Plan implements deps.Command.
func (k Mover) Plan(ctx context.Context, a api.GuestMoveArgs) (command.Plan, error) {
	if err := k.checkArgs(a); err != nil {
		return command.Plan{}, err
	}
	if err := migrate.CheckDeparture(ctx, k.Deps, a.Guest, a.ToHost, "; omit --to-host to move only its disks"); err != nil {
		return command.Plan{}, err
	}
	g, err := k.Lookup().Resolve(ctx, a.Guest)
	if err == nil {
		err = cmp.Or(g.CheckCurrent(), g.CheckNotSaved())
	}
	if err != nil {
		return command.Plan{}, err
	}
	dom, live, err := k.Local().Find(a.Guest)
	if err != nil {
		return command.Plan{}, err
	}
	pl := &planner{Mover: k, args: a, dom: dom, live: live, unmatched: slices.Clone(a.Disks)}
	if err := deps.Refusal(pl.images(ctx)); err != nil {
		return command.Plan{}, api.Errorf(api.KindOf(err), "cannot migrate %s to %s: %v", a.Guest, a.ToHost, err)
	}
	return pl.complete(ctx)
}

func (k Mover) checkArgs(a api.GuestMoveArgs) error {
	switch err := api.CheckHostName(a.ToHost); {
	case err != nil:
		return deps.BadRequest("%v", err)
	case a.ToVG != "" && a.ToDir != "":
		return deps.BadRequest("--to-vg and --to-dir cannot be used together")
	case a.ToDir != "" && !filepath.IsAbs(a.ToDir):
		return deps.BadRequest("invalid directory %q; specify an absolute path on %s", a.ToDir, a.ToHost)
	case a.Format != "":
		return deps.BadRequest("--to-format cannot be used with --to-host; convert the disks in a separate move")
	}
	return nil
}

// images decides which images are copied, and where to.
func (pl *planner) images(ctx context.Context) error {
	if _, err := pl.seen(ctx, nil); err != nil {
		return err
	}
	for _, disk := range pl.dom.Disks {
		if err := pl.disk(ctx, disk); err != nil {
			return api.Errorf(api.KindOf(err), "disk %s: %v", disk.Target, err)
		}
	}
	if len(pl.unmatched) > 0 {
		return deps.BadRequest("it has no disk %s", pl.unmatched[0])
	}
	disks := pl.plan.disks()
	pl.plan.Images = append(slices.DeleteFunc(pl.plan.Images, func(im image) bool { return !im.Copy.Template }), disks...)
	if err := pl.place(ctx); err != nil {
		return err
	}
	return pl.checkDefinition(ctx)
}

// checkDefinition refuses the copies if libvirt would not accept a definition with their paths.
func (pl *planner) checkDefinition(ctx context.Context) error {
	dom, err := pl.Local().Definition(pl.dom.Name, pl.dom.UUID)
	if dom == nil { // the destination's libvirt checks a transient guest before it accepts the migration
		return err
	}
	before, err := pl.Local().Document(dom.Name)
	if err != nil {
		return err
	}
	after, err := pl.relocate(pl.plan, before)
	if err != nil {
		return err
	}
	if err := pl.Updater().Check(ctx, before, after); err != nil {
		return deps.Unsupported("%v", err)
	}
	return nil
}

// place has the destination check the copies, and links each overlay to the copy of its backing image.
func (pl *planner) place(ctx context.Context) error {
	q := placement{VG: pl.args.ToVG, Dir: pl.args.ToDir, ByRoot: command.ByRoot(ctx), Copies: pl.plan.request(command.Command{}).Copies}
	placed, err := callPlace.Do(ctx, pl.peers(), pl.args.ToHost, q)
	if err != nil {
		return err
	}
	if len(placed) != len(q.Copies) {
		return errAnswer
	}
	for i := range placed {
		pl.plan.Images[i].Copy = placed[i]
	}
	for _, im := range pl.plan.Images {
		for i, l := range im.Below {
			im.Below[i].Path = cmp.Or(pl.plan.newPath(l.Path), l.Path)
		}
	}
	return nil
}

var errAnswer = errors.New("the destination's answer is incomplete; compare 'virtlvm version' on both hosts")

// seen asks the destination which images it has.
func (pl *planner) seen(ctx context.Context, needs []prereq.Need) (seen []bool, err error) {
	if len(needs) == 0 { // reports an unknown host
		if _, err := pl.URI(ctx, pl.args.ToHost); err != nil {
			return nil, err
		}
	}
	seen, err = callSees.Do(ctx, pl.peers(), pl.args.ToHost, prereq.Query{Needs: needs})
	if err == nil && len(seen) != len(needs) {
		err = errAnswer
	}
	return seen, err
}

// complete adds the migration of everything that is not copied.
func (pl *planner) complete(ctx context.Context) (command.Plan, error) {
	p, a := &pl.plan, pl.args
	var paths []string
	for _, im := range p.Images {
		paths = append(paths, im.Layer.Path)
	}
	a.AutoConverge = a.AutoConverge && pl.live
	out, err := pl.migration().PlanWithout(ctx, api.MigrateArgs{
		Guest: a.Guest, To: a.ToHost, Persistent: true, UndefineSource: true, Offline: !pl.live, MigrationOptions: a.MigrationOptions,
	}, paths)
	if err != nil {
		return command.Plan{}, err
	}
	p.MigrationPlan = out.Record.(migrate.MigrationPlan)
	p.Stateful = p.Stateful || p.Offline // so that virsh does not undefine the guest before the last checks
	for _, im := range p.Images {
		p.Volumes = slices.DeleteFunc(p.Volumes, func(name string) bool { return name == im.name() })
		out.Volumes = append(slices.DeleteFunc(out.Volumes, func(v api.PlannedVolume) bool { return v.Volume == im.name() }), p.row(im))
		if im.managed() && !slices.ContainsFunc(out.Targets, func(t command.Target) bool { return t.Volume == im.ID }) {
			out.Targets = append(out.Targets, command.Target{Volume: im.ID, Name: im.name(), Shared: im.Copy.Template})
		}
	}
	out.Once = true
	out.Record = p
	return out, nil
}

func (p Plan) row(im image) api.PlannedVolume {
	row := api.PlannedVolume{Volume: im.name(), Guest: p.Guest, Disk: im.Disk, Tier: api.TierFull, To: im.Copy.name(), Bytes: im.Copy.Size}
	switch {
	case im.Copy.Exists:
		row.Tier, row.Bytes, row.Reason = api.TierLightweight, 0, p.To+" has a template of that name, which is compared and reused"
	case im.Copy.Template:
		row.Reason = "read-only image; it is copied to " + p.To + " once, and the source remains usable"
	case im.Copy.Mirrored:
		row.Reason = "QEMU copies the disk to " + p.To + " during the live migration"
	default:
		row.Reason = "the disk is copied to " + p.To + " and verified"
	}
	return row
}
