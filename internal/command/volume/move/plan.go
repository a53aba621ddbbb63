package move

import (
	"cmp"
	"context"
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
)

// planFull checks that a volume can be copied and adds it to the plan.
func (k mover) planFull(ctx context.Context, p *movePlan, d *moveDisk, src model.Volume, to destination) error {
	if err := k.planHolder(ctx, p, src); err != nil {
		return err
	}
	content, err := k.movable(ctx, *p, d, src)
	if err != nil {
		return err
	}
	return k.planCopy(ctx, p, d, content, to)
}

// planCopy checks the guests and the destination of a movable source and adds it to the plan.
func (k mover) planCopy(ctx context.Context, p *movePlan, d *moveDisk, content storage.Volume, to destination) error {
	if d.Tags = content.ContentTags(); d.Format != d.ToFormat {
		d.Tags = storage.Layer{Image: api.Image{Format: d.ToFormat}}.Tags()
	}
	if p.Thin && !content.Volume.Thin() {
		d.Tags, d.Rewrite = deps.WithThin(d.Tags, content.VirtualSize()), !p.running() && deps.Convertible(content, false) == nil
	}
	inherited, err := k.successorTags(ctx, content.Volume)
	if err != nil {
		return err
	}
	d.Tags = append(d.Tags, inherited...)
	if p.Relocation != nil && !d.fromFile() {
		d.Tags = append(d.Tags, model.TagCopyOf+d.SourceID.LV)
	}
	if to.dir == "" {
		d.Properties, err = k.Engine.Properties(ctx, content.Volume)
	}
	if err == nil {
		err = k.planUsers(*p, d, content)
	}
	switch {
	case err != nil:
	case len(d.Users) == 0 && (d.fromFile() || to.dir != ""):
		err = deps.InUse("%s is no longer a disk of a guest on %s; repeat the command", d.Volume, k.Host)
	case to.dir != "":
		err = k.planDestFile(ctx, *p, d, content, to.of(*p, *d))
	default:
		err = k.planDestination(ctx, *p, d, content, to.of(*p, *d))
	}
	if err == nil {
		err = k.checkDefinitions(ctx, *d)
	}
	if err != nil {
		return err
	}
	d.Note = d.fileNote(content) + p.thinNote(*d, content)
	for _, other := range p.Disks {
		if other.Dest == d.Dest {
			return deps.BadRequest("%s and %s would both become %s; move one of them first, with 'virtlvm volume move --name'", other.Volume, d.Volume, d.Dest)
		}
	}
	p.Disks = append(p.Disks, *d)
	return k.redefinable(ctx, content, to.vg)
}

// successorTags reads a volume again, because movable hides that it is a snapshot layer. A file has no tags.
func (k mover) successorTags(ctx context.Context, src model.Volume) ([]string, error) {
	if src.ID.LV == "" {
		return nil, nil
	}
	v, err := k.Engine.Lookup(ctx, src.Name())
	if err != nil {
		return nil, err
	}
	return deps.SuccessorTags(ctx, k.Deps, v)
}

// thinNote explains why --thin saves less than the guest's data would allow.
func (p movePlan) thinNote(d moveDisk, content storage.Volume) string {
	const remedy = ": run 'virtlvm volume compact' when the guest is shut off"
	switch {
	case !p.Thin, content.Thin(), !p.running() && (d.Rewrite || d.Format != d.ToFormat):
	case d.Format == deps.FormatRaw && !d.fromFile():
		return "; QEMU copies every block of a raw volume" + remedy
	case d.room > content.VirtualSize()/2:
		return "; the copy also contains preallocated space" + remedy
	}
	return ""
}

// planHolder finds the guest that runs with the volume, if there is one.
func (k mover) planHolder(ctx context.Context, p *movePlan, src model.Volume) error {
	var owner *model.Hold
	for _, h := range k.Engine.HoldsOf(src.ID) {
		if h.Owner == model.OwnerRetained {
			continue // gives way
		}
		if !model.IsGuest(h.Owner) || owner != nil || h.Phase != model.PhaseHeld {
			return deps.InUse("%s is held on this host (%s) by %s; a volume can be moved only if it is idle or used by a single running guest", src.Name(), k.Host, h.Subject())
		}
		owner = &h
	}
	if owner == nil {
		return k.Engine.Free(ctx, activation.Work{}, src, model.RoleWritable)
	}
	g, err := k.Local().Running(owner.Guest)
	p.Guest, p.UUID = g.Name, g.UUID
	return err
}

// movable describes the source and completes the disk's formats, or refuses a move that would lose something.
func (k mover) movable(ctx context.Context, p movePlan, d *moveDisk, src model.Volume) (storage.Volume, error) {
	op := storage.Move | storage.Relocate
	if p.running() {
		op = storage.MoveLive
	}
	if r := p.Relocation; r != nil { // it takes care of the snapshots
		src.Tags = withoutTags(src.Tags, model.TagLayer+r.UUID)
	}
	if d.Chain != nil {
		op &^= storage.Relocate
	}
	content, err := k.Describe(ctx, src, d.Format, op)
	if err != nil {
		return content, err
	}
	return content, k.convertible(ctx, p, d, content)
}

// convertible completes the disk's formats, or refuses a conversion that would lose something.
func (k mover) convertible(ctx context.Context, p movePlan, d *moveDisk, content storage.Volume) (err error) {
	d.Format = content.Image.Format
	if err := deps.CheckFormat(&d.ToFormat, d.Format); err != nil || d.Format == d.ToFormat && !d.Rewrite {
		return err
	}
	if err := deps.Convertible(content, false); err != nil || !p.running() || d.Format == deps.FormatRaw {
		return err
	}
	if content.Image.Header.Bitmaps, err = k.Virt.Checkpoints(ctx, p.UUID); err != nil {
		return err
	}
	content.Bitmaps = nil // only the checkpoints count
	return content.Check(storage.Convert)
}

// planUsers records the running guest, or else the guests that are defined on this host with the volume.
func (k mover) planUsers(p movePlan, d *moveDisk, src storage.Volume) error {
	for _, u := range src.Uses {
		switch {
		case u.Part != api.PartDisk || u.Host != k.Host || u.Running != p.running():
		case u.Saved:
			return deps.SavedImage(u.Guest, src.Name())
		case u.Role != string(model.RoleWritable):
			return deps.Unsupported("disk %s of guest %s (%s) cannot be moved: it is %s", u.Target, u.Guest, src.Name(), u.Role)
		default:
			d.Users = append(d.Users, diskUser{Guest: u.Guest, UUID: u.UUID, Target: u.Target})
		}
	}
	if !p.running() {
		return nil
	}
	_, err := deps.RunningUse(src, p.Guest)
	return err
}

// planDestination checks the volume to be created.
func (k mover) planDestination(ctx context.Context, p movePlan, d *moveDisk, src storage.Volume, name string) error {
	if toVG := deps.VGOf(name); toVG == src.VG && p.Relocation == nil {
		return deps.BadRequest("%s is already in volume group %s; to transfer its lock, specify --to-host", src.Name(), toVG)
	}
	vg, lv, err := deps.SplitName(name)
	if err != nil {
		return err
	}
	d.Dest = vg + "/" + lv
	rename := "--disk and --name"
	if !d.fromFile() {
		rename = "'virtlvm volume move --name'"
		if _, _, err := k.Engine.ExtentSize(ctx, src.VG); err != nil {
			return err // the source could not be tagged after the copy
		}
	}
	extent, free, err := k.Engine.ExtentSize(ctx, vg)
	if err != nil {
		return err
	}
	d.room, err = k.destRoom(ctx, p, *d, src, extent)
	switch {
	case err != nil:
		return err
	case !d.fromFile() && d.ToFormat == deps.FormatRaw && d.Format == deps.FormatRaw && (extent <= 0 || src.Size%extent != 0):
		return deps.BadRequest("the size of %s (%d bytes) is not a multiple of the extent size of %s (%d bytes), so the move would change it; extend it first with 'virtlvm volume resize'", src.Name(), src.Size, vg, extent)
	case d.room > free:
		return k.Sizer().NoRoom(ctx, vg, d.room, free)
	}
	switch v, err := k.Engine.Lookup(ctx, d.Dest); {
	case err == nil:
		return deps.Taken(v, "specify another name with "+rename)
	case !deps.IsNotFound(err):
		return err
	}
	return nil
}

// movableVolume refuses an incomplete, superseded or shared volume.
func movableVolume(v model.Volume) error {
	if err := deps.CheckComplete(v); err != nil {
		return err
	}
	switch {
	case v.HasTag(model.TagSuperseded):
		return deps.InUse("%s is tagged %s: it is outdated because its data was moved to another volume", v.Name(), model.TagSuperseded)
	case v.Template():
		return api.Errorf(api.KindUnsupported, "%s is tagged %s (a template or cluster disk) and cannot be moved; copy it with 'virtlvm volume copy'", v.Name(), model.TagShared)
	}
	return nil
}

// full builds the plan of a full move. stays lists the disks that do not move.
func (k mover) full(ctx context.Context, p movePlan, toVG string, stays []api.PlannedVolume) (command.Plan, error) {
	if p.running() {
		if err := deps.CheckPausedImage(k.Deps, "move the disks of running guest "+p.Guest, "shut it down first"); err != nil {
			return command.Plan{}, err
		}
	}
	var targets []command.Target
	volumes := stays
	need := int64(0)
	for _, d := range p.Disks {
		targets = append(targets, d.targets()...)
		volumes = append(volumes, api.PlannedVolume{
			Volume: d.Volume, Guest: p.Guest, Disk: d.target(), Tier: p.Tier, To: d.Dest, Bytes: d.Size, Reason: p.reason(d),
		})
		need += d.room
		k.warnLocal(ctx, d)
	}
	if r := p.Relocation; r != nil {
		targets, volumes, need = append(targets, r.targets(p)...), append(volumes, r.describe()...), need+r.room(toVG)
	}
	if toVG != "" && (len(p.Disks) > 1 || p.Relocation != nil) {
		_, free, err := k.Engine.ExtentSize(ctx, toVG)
		if err != nil || need > free {
			return command.Plan{}, cmp.Or(err, k.Sizer().NoRoom(ctx, toVG, need, free))
		}
	}
	for _, u := range p.users() {
		targets, p.Owner = append(targets, deps.GuestTarget(u.UUID, u.Guest)), cmp.Or(p.Owner, deps.User(u))
	}
	return command.Plan{Targets: targets, Record: p, Backend: true, Volumes: volumes}, nil
}

func (p movePlan) reason(d moveDisk) string {
	how := "the guest is shut off: qemu-img copies and verifies the data"
	switch {
	case p.running():
		how = fmt.Sprintf("guest %s is running: libvirt mirrors the disk and then pivots", p.Guest)
	case len(d.Users) == 0:
		how = "no guest on this host uses the volume: qemu-img copies and verifies the data"
	}
	if d.Format != d.ToFormat {
		how += fmt.Sprintf(", from %s to %s", d.Format, d.ToFormat)
	}
	if d.fromFile() || d.toFile() {
		return how + d.Note
	}
	return "another volume group; " + how + d.Note
}
