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

// planVolumeSource checks that a volume can be copied and adds it to the plan.
func (k mover) planVolumeSource(ctx context.Context, plan *movePlan, disk *moveDisk, src model.Volume, to destination) error {
	if err := k.planHolder(ctx, plan, src); err != nil {
		return err
	}
	content, err := k.describeMovable(ctx, *plan, disk, src)
	if err != nil {
		return err
	}
	return k.planCopy(ctx, plan, disk, content, to)
}

// planCopy checks the guests and the destination of a movable source and adds it to the plan.
func (k mover) planCopy(ctx context.Context, plan *movePlan, disk *moveDisk, content storage.Volume, to destination) error {
	if disk.Tags = content.ContentTags(); disk.Format != disk.ToFormat {
		disk.Tags = storage.Layer{Image: api.Image{Format: disk.ToFormat}}.Tags()
	}
	if plan.Thin && !content.Volume.Thin() {
		disk.Tags, disk.Rewrite = deps.WithThin(disk.Tags, content.VirtualSize()), !plan.running() && deps.Convertible(content, false) == nil
	}
	inherited, err := k.successorTags(ctx, content.Volume)
	if err != nil {
		return err
	}
	disk.Tags = append(disk.Tags, inherited...)
	if plan.Relocation != nil && !disk.fromFile() {
		disk.Tags = append(disk.Tags, model.TagCopyOf+disk.SourceID.LV)
	}
	if to.dir == "" {
		disk.Properties, err = k.Engine.Properties(ctx, content.Volume)
	}
	if err == nil {
		err = k.planUsers(*plan, disk, content)
	}
	switch {
	case err != nil:
	case len(disk.Users) == 0 && (disk.fromFile() || to.dir != ""):
		err = deps.InUse("%s is no longer a disk of a guest on %s; repeat the command", disk.Volume, k.Host)
	case to.dir != "":
		err = k.planDestFile(ctx, *plan, disk, content, to.nameFor(*plan, *disk))
	default:
		err = k.planDestVolume(ctx, *plan, disk, content, to.nameFor(*plan, *disk))
	}
	if err == nil {
		err = k.checkDefinitions(ctx, *disk)
	}
	if err != nil {
		return err
	}
	disk.Note = disk.fileNote(content) + plan.thinNote(*disk, content)
	for _, other := range plan.Disks {
		if other.Dest == disk.Dest {
			return deps.BadRequest("%s and %s would both become %s; move one of them first, with 'virtlvm volume move --name'", other.Volume, disk.Volume, disk.Dest)
		}
	}
	plan.Disks = append(plan.Disks, *disk)
	return k.checkRedefinable(ctx, content, to.vg)
}

// successorTags reads a volume again, because movable hides that it is a snapshot layer. A file has no tags.
func (k mover) successorTags(ctx context.Context, src model.Volume) ([]string, error) {
	if src.ID.LV == "" {
		return nil, nil
	}
	volume, err := k.Engine.Lookup(ctx, src.Name())
	if err != nil {
		return nil, err
	}
	return deps.SuccessorTags(ctx, k.Deps, volume)
}

// thinNote explains why --thin saves less than the guest's data would allow.
func (p movePlan) thinNote(disk moveDisk, content storage.Volume) string {
	const remedy = ": run 'virtlvm volume compact' when the guest is shut off"
	switch {
	case !p.Thin, content.Thin(), !p.running() && (disk.Rewrite || disk.Format != disk.ToFormat):
	case disk.Format == deps.FormatRaw && !disk.fromFile():
		return "; QEMU copies every block of a raw volume" + remedy
	case disk.room > content.VirtualSize()/2:
		return "; the copy also contains preallocated space" + remedy
	}
	return ""
}

// planHolder finds the guest that runs with the volume, if there is one.
func (k mover) planHolder(ctx context.Context, plan *movePlan, src model.Volume) error {
	var owner *model.Hold
	for _, hold := range k.Engine.HoldsOf(src.ID) {
		if hold.Owner == model.OwnerRetained {
			continue // gives way
		}
		if !model.IsGuest(hold.Owner) || owner != nil || hold.Phase != model.PhaseHeld {
			return deps.InUse("%s is held on this host (%s) by %s; a volume can be moved only if it is idle or used by a single running guest", src.Name(), k.Host, hold.Subject())
		}
		owner = &hold
	}
	if owner == nil {
		return k.Engine.Free(ctx, activation.Work{}, src, model.RoleWritable)
	}
	g, err := k.Local().Running(owner.Guest)
	plan.Guest, plan.UUID = g.Name, g.UUID
	return err
}

// describeMovable describes the source and completes the disk's formats, or refuses a move that would lose something.
func (k mover) describeMovable(ctx context.Context, plan movePlan, disk *moveDisk, src model.Volume) (storage.Volume, error) {
	op := storage.Move | storage.Relocate
	if plan.running() {
		op = storage.MoveLive
	}
	if reloc := plan.Relocation; reloc != nil { // it takes care of the snapshots
		src.Tags = withoutTags(src.Tags, model.TagLayer+reloc.UUID)
	}
	if disk.Chain != nil {
		op &^= storage.Relocate
	}
	content, err := k.Describe(ctx, src, disk.Format, op)
	if err != nil {
		return content, err
	}
	return content, k.settleFormats(ctx, plan, disk, content)
}

// settleFormats completes the disk's formats, or refuses a conversion that would lose something.
func (k mover) settleFormats(ctx context.Context, plan movePlan, disk *moveDisk, content storage.Volume) (err error) {
	disk.Format = content.Image.Format
	if err := deps.CheckFormat(&disk.ToFormat, disk.Format); err != nil || disk.Format == disk.ToFormat && !disk.Rewrite {
		return err
	}
	if err := deps.Convertible(content, false); err != nil || !plan.running() || disk.Format == deps.FormatRaw {
		return err
	}
	if content.Image.Header.Bitmaps, err = k.Virt.Checkpoints(ctx, plan.UUID); err != nil {
		return err
	}
	content.Bitmaps = nil // only the checkpoints count
	return content.Check(storage.Convert)
}

// planUsers records the running guest, or else the guests that are defined on this host with the volume.
func (k mover) planUsers(plan movePlan, disk *moveDisk, src storage.Volume) error {
	for _, use := range src.Uses {
		switch {
		case use.Part != api.PartDisk || use.Host != k.Host || use.Running != plan.running():
		case use.Saved:
			return deps.SavedImage(use.Guest, src.Name())
		case use.Role != string(model.RoleWritable):
			return deps.Unsupported("disk %s of guest %s (%s) cannot be moved: it is %s", use.Target, use.Guest, src.Name(), use.Role)
		default:
			disk.Users = append(disk.Users, diskUser{Guest: use.Guest, UUID: use.UUID, Target: use.Target})
		}
	}
	if !plan.running() {
		return nil
	}
	_, err := deps.RunningUse(src, plan.Guest)
	return err
}

// planDestVolume checks the volume to be created.
func (k mover) planDestVolume(ctx context.Context, plan movePlan, disk *moveDisk, src storage.Volume, name string) error {
	if toVG := deps.VGOf(name); toVG == src.VG && plan.Relocation == nil {
		return deps.BadRequest("%s is already in volume group %s; to transfer its lock, specify --to-host", src.Name(), toVG)
	}
	vg, lv, err := deps.SplitName(name)
	if err != nil {
		return err
	}
	disk.Dest = vg + "/" + lv
	rename := "--disk and --name"
	if !disk.fromFile() {
		rename = "'virtlvm volume move --name'"
		if _, _, err := k.Engine.ExtentSize(ctx, src.VG); err != nil {
			return err // the source could not be tagged after the copy
		}
	}
	extent, free, err := k.Engine.ExtentSize(ctx, vg)
	if err != nil {
		return err
	}
	disk.room, err = k.destRoom(ctx, plan, *disk, src, extent)
	switch {
	case err != nil:
		return err
	case !disk.fromFile() && disk.ToFormat == deps.FormatRaw && disk.Format == deps.FormatRaw && (extent <= 0 || src.Size%extent != 0):
		return deps.BadRequest("the size of %s (%d bytes) is not a multiple of the extent size of %s (%d bytes), so the move would change it; extend it first with 'virtlvm volume resize'", src.Name(), src.Size, vg, extent)
	case disk.room > free:
		return k.Sizer().NoRoom(ctx, vg, disk.room, free)
	}
	switch volume, err := k.Engine.Lookup(ctx, disk.Dest); {
	case err == nil:
		return deps.Taken(volume, "specify another name with "+rename)
	case !deps.IsNotFound(err):
		return err
	}
	return nil
}

// checkMovable refuses an incomplete, superseded or shared volume.
func checkMovable(volume model.Volume) error {
	if err := deps.CheckComplete(volume); err != nil {
		return err
	}
	switch {
	case volume.HasTag(model.TagSuperseded):
		return deps.InUse("%s is tagged %s: it is outdated because its data was moved to another volume", volume.Name(), model.TagSuperseded)
	case volume.Template():
		return api.Errorf(api.KindUnsupported, "%s is tagged %s (a template or cluster disk) and cannot be moved; copy it with 'virtlvm volume copy'", volume.Name(), model.TagShared)
	}
	return nil
}

// assemblePlan builds the plan of a full move. stays lists the disks that do not move.
func (k mover) assemblePlan(ctx context.Context, plan movePlan, toVG string, stays []api.PlannedVolume) (command.Plan, error) {
	if plan.running() {
		if err := deps.CheckPausedImage(k.Deps, "move the disks of running guest "+plan.Guest, "shut it down first"); err != nil {
			return command.Plan{}, err
		}
	}
	var targets []command.Target
	volumes := stays
	need := int64(0)
	for _, disk := range plan.Disks {
		targets = append(targets, disk.targets()...)
		volumes = append(volumes, api.PlannedVolume{
			Volume: disk.Volume, Guest: plan.Guest, Disk: disk.target(), Tier: plan.Tier, To: disk.Dest, Bytes: disk.Size, Reason: plan.reason(disk),
		})
		need += disk.room
		k.warnLocal(ctx, disk)
	}
	if reloc := plan.Relocation; reloc != nil {
		targets, volumes, need = append(targets, reloc.targets(plan)...), append(volumes, reloc.describe()...), need+reloc.room(toVG)
	}
	if toVG != "" && (len(plan.Disks) > 1 || plan.Relocation != nil) {
		_, free, err := k.Engine.ExtentSize(ctx, toVG)
		if err != nil || need > free {
			return command.Plan{}, cmp.Or(err, k.Sizer().NoRoom(ctx, toVG, need, free))
		}
	}
	for _, user := range plan.users() {
		targets, plan.Owner = append(targets, deps.GuestTarget(user.UUID, user.Guest)), cmp.Or(plan.Owner, deps.User(user))
	}
	return command.Plan{Targets: targets, Record: plan, Backend: true, Volumes: volumes}, nil
}

func (p movePlan) reason(disk moveDisk) string {
	how := "the guest is shut off: qemu-img copies and verifies the data"
	switch {
	case p.running():
		how = fmt.Sprintf("guest %s is running: libvirt mirrors the disk and then pivots", p.Guest)
	case len(disk.Users) == 0:
		how = "no guest on this host uses the volume: qemu-img copies and verifies the data"
	}
	if disk.Format != disk.ToFormat {
		how += fmt.Sprintf(", from %s to %s", disk.Format, disk.ToFormat)
	}
	if disk.fromFile() || disk.toFile() {
		return how + disk.Note
	}
	return "another volume group; " + how + disk.Note
}
