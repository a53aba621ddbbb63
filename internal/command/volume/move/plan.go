package move

import (
	"cmp"
	"context"
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/copies"
	"virtlvm/internal/command/shared/guestdisk"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/inventory"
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
	if err := k.planTags(ctx, *plan, disk, content); err != nil {
		return err
	}
	toDirectory := to.dir != ""
	if !toDirectory {
		properties, err := k.Engine.Properties(ctx, content.Volume)
		if err != nil {
			return err
		}
		disk.Properties = properties
	}

	if err := k.planUsers(*plan, disk, content); err != nil {
		return err
	}
	needsGuest := disk.fromFile() || toDirectory
	if needsGuest && len(disk.Users) == 0 {
		return refuse.InUse("%s is no longer a disk of a guest on %s; repeat the command", disk.Volume, k.Host)
	}

	planDest := k.planDestVolume
	if toDirectory {
		planDest = k.planDestFile
	}
	if err := planDest(ctx, *plan, disk, content, to.nameFor(*plan, *disk)); err != nil {
		return err
	}
	if err := k.checkLiveDevice(ctx, plan, *disk, content); err != nil {
		return err
	}
	if err := k.checkDefinitions(ctx, *disk); err != nil {
		return err
	}
	disk.Note = disk.fileNote(content) + plan.thinNote(*disk, content)

	for _, other := range plan.Disks {
		if other.Dest == disk.Dest {
			return refuse.BadRequest("%s and %s would both become %s; move one of them first, with another --name",
				other.Volume, disk.Volume, disk.Dest)
		}
	}
	plan.Disks = append(plan.Disks, *disk)
	return k.checkRedefinable(ctx, content, to.vg)
}

// planTags sets the tags of the new volume. For a volume that becomes thin, it also decides whether the image is rewritten.
func (k mover) planTags(ctx context.Context, plan movePlan, disk *moveDisk, content storage.Volume) error {
	disk.Tags = content.ContentTags()
	if disk.changesFormat() {
		disk.Tags = storage.Layer{Image: api.Image{Format: disk.ToFormat}}.Tags()
	}
	if plan.thins(*disk) && !content.Volume.Thin() {
		disk.Tags = copyplan.WithThin(disk.Tags, content.VirtualSize())
		disk.Rewrite = !plan.running() && copyplan.Convertible(content, false) == nil
	}

	inherited, err := k.successorTags(ctx, content.Volume)
	if err != nil {
		return err
	}
	disk.Tags = append(disk.Tags, inherited...)
	if plan.Relocation != nil && !disk.fromFile() {
		disk.Tags = append(disk.Tags, model.TagCopyOf+disk.SourceID.LV)
	}
	return nil
}

// successorTags returns the tags that the new volume inherits from its source.
func (k mover) successorTags(ctx context.Context, src model.Volume) ([]string, error) {
	if src.ID.LV == "" {
		return nil, nil // a file has no tags
	}
	// Read the volume again, because describeMovable hides that it is a snapshot layer.
	volume, err := k.Engine.Lookup(ctx, src.Name())
	if err != nil {
		return nil, err
	}
	return k.Identities().SuccessorTags(ctx, volume)
}

// thinNote explains why --thin saves less than the guest's data would allow.
func (p movePlan) thinNote(disk moveDisk, content storage.Volume) string {
	becomesThin := p.thins(disk) && !content.Thin()
	copiesOnlyData := !p.running() && disk.reencodes()
	if !becomesThin || copiesOnlyData {
		return ""
	}

	remedy := fmt.Sprintf(": run %s when the guest is shut off", disk.compaction())
	switch {
	case disk.Format == storage.Raw && disk.fromDevice():
		return "; QEMU copies every block of a raw device" + remedy
	case disk.Format == storage.Raw && !disk.fromFile():
		return "; QEMU copies every block of a raw volume" + remedy
	case disk.room > content.VirtualSize()/2:
		return "; the copy also contains preallocated space" + remedy
	}
	return ""
}

// planHolder records in the plan the guest that runs with the volume. If there is none, the volume must be free.
func (k mover) planHolder(ctx context.Context, plan *movePlan, src model.Volume) error {
	var holder *model.Hold
	for _, hold := range k.Engine.HoldsOf(src.ID) {
		if hold.Owner == model.OwnerRetained {
			continue // a retained lock gives way
		}
		heldByGuest := model.IsGuest(hold.Owner) && hold.Phase == model.PhaseHeld
		if !heldByGuest || holder != nil {
			return refuse.InUse("%s is held on this host (%s) by %s; a volume can be moved only if it is idle or used by a single running guest",
				src.Name(), k.Host, hold.Subject())
		}
		holder = &hold
	}
	if holder == nil {
		return k.Engine.Free(ctx, activation.Owner{}, src, model.RoleWritable)
	}

	guest, err := k.Local().RunningWith(holder.Guest, src)
	if err != nil {
		return err
	}
	plan.setRunning(guest.Name, guest.UUID)
	return nil
}

// setRunning makes the plan that of a live move of the given guest.
func (p *movePlan) setRunning(name, uuid string) {
	p.Guest = name
	p.UUID = uuid
}

// describeMovable describes the source and completes the disk's formats, or refuses a move that would lose something.
func (k mover) describeMovable(ctx context.Context, plan movePlan, disk *moveDisk, src model.Volume) (storage.Volume, error) {
	operation := storage.Move | storage.Relocate
	if plan.running() {
		operation = storage.MoveLive
	}
	if plan.Relocation != nil {
		// The relocation takes care of the guest's snapshots, so they are no obstacle.
		src.Tags = withoutTags(src.Tags, model.TagLayer+plan.Relocation.UUID)
	}
	if disk.Chain != nil {
		// The copy gets a new backing path, so a relative one is no obstacle either.
		operation &^= storage.Relocate
	}

	content, err := k.Sources().Describe(ctx, src, disk.Format, operation)
	if err != nil {
		return content, err
	}
	return content, k.completeFormats(ctx, plan, disk, content)
}

// completeFormats completes the disk's formats, or refuses a conversion that would lose something.
func (k mover) completeFormats(ctx context.Context, plan movePlan, disk *moveDisk, content storage.Volume) error {
	disk.Format = content.Image.Format
	if err := copyplan.CheckFormat(&disk.ToFormat, disk.Format); err != nil {
		return err
	}
	if err := k.keepSeedRaw(disk, content); err != nil {
		return err
	}
	if !disk.reencodes() {
		return nil
	}
	if err := copyplan.Convertible(content, false); err != nil {
		return err
	}
	if !plan.running() || disk.Format == storage.Raw {
		return nil
	}

	// Of the bitmaps of a running guest's image, only those of its checkpoints count.
	checkpoints, err := k.Virt.Checkpoints(ctx, plan.UUID)
	if err != nil {
		return err
	}
	content.Image.Header.Bitmaps = checkpoints
	content.Bitmaps = nil
	return content.Check(storage.Convert)
}

// planUsers records the running guest, or else the guests that are defined on this host with the volume.
func (k mover) planUsers(plan movePlan, disk *moveDisk, src storage.Volume) error {
	for _, use := range src.Uses {
		isLocalDisk := use.Part == api.PartDisk && use.Host == k.Host
		if !isLocalDisk || use.Running != plan.running() {
			continue
		}
		if use.Saved {
			return refuse.SavedImage(use.Guest, use.Host, src.Name())
		}
		if use.Role != string(model.RoleWritable) {
			return refuse.Unsupported("disk %s of guest %s (%s) cannot be moved: it is %s", use.Target, use.Guest, src.Name(), use.Role)
		}
		disk.Users = append(disk.Users, diskUser{Guest: use.Guest, UUID: use.UUID, Target: use.Target})
	}

	if !plan.running() {
		return nil
	}
	_, err := copies.RunningUse(src, plan.Guest)
	return err
}

// planDestVolume checks the volume to be created, and records its name and size in the disk.
func (k mover) planDestVolume(ctx context.Context, plan movePlan, disk *moveDisk, src storage.Volume, name string) error {
	restoresSeed := disk.isSeed && disk.changesFormat()
	if toVG := managedlv.VGOf(name); toVG == src.VG && plan.Relocation == nil && !restoresSeed {
		return refuse.BadRequest("%s is already in volume group %s; to transfer its lock, specify --to-host", src.Name(), toVG)
	}
	vg, lv, err := managedlv.SplitName(name)
	if err != nil {
		return err
	}
	disk.Dest = vg + "/" + lv

	if !disk.fromFile() {
		if _, _, err := k.Engine.ExtentSize(ctx, src.VG); err != nil {
			return err // the source could not be tagged after the copy
		}
	}
	space, err := k.Engine.Space(ctx, vg)
	if err != nil {
		return err
	}
	extent := space.Extent
	free := space.RoomFor(plan.compacts)
	disk.room, err = k.destRoom(ctx, plan, *disk, src, extent)
	if err != nil {
		return err
	}

	mustKeepSize := !disk.fromFile() && disk.staysRaw()
	if mustKeepSize && !isWholeExtents(src.Size, extent) {
		return refuse.BadRequest("the size of %s (%d bytes) is not a multiple of the extent size of %s (%d bytes), "+
			"so the move would change it; extend it first with %s",
			src.Name(), src.Size, vg, extent, api.Advise("virtlvm volume resize %s --size +%dB", src.Name(), extent))
	}
	if disk.room > free {
		return k.Sizer().NoRoom(ctx, vg, disk.room, free)
	}
	return k.checkNameIsFree(ctx, *disk)
}

// checkNameIsFree refuses a destination volume that exists.
func (k mover) checkNameIsFree(ctx context.Context, disk moveDisk) error {
	existing, err := k.Engine.Lookup(ctx, disk.Dest)
	if inventory.IsGone(err) {
		return nil
	}
	if err != nil {
		return err
	}

	if disk.fromFile() || disk.Root != "" { // a disk with snapshots moves only with its guest
		return copies.Taken(existing, "specify another name with --disk and --name")
	}
	rename := api.Advise("virtlvm volume move %s --to-vg %s --name NAME", disk.Volume, existing.VG)
	return copies.Taken(existing, fmt.Sprintf("specify another name with %s", rename))
}

// checkMovable refuses an incomplete, superseded or shared volume.
func checkMovable(volume model.Volume) error {
	if err := managedlv.CheckComplete(volume); err != nil {
		return err
	}
	if volume.HasTag(model.TagSuperseded) {
		return refuse.InUse("%s is superseded: it is outdated because its data was moved to another volume", volume.Name())
	}
	if volume.Template() {
		return api.Errorf(api.KindUnsupported, "%s is a template or cluster disk and cannot be moved; copy it with %s",
			volume.Name(), api.Advise("virtlvm volume copy %s VG/LV", volume.Name()))
	}
	return nil
}

// refuseLive returns the refusal of a move that would be possible if its guest were stopped. A preview records it instead.
func (p *movePlan) refuseLive(ctx context.Context, refusal error) error {
	if !command.AssumesStop(ctx) {
		return refusal
	}
	p.liveObstacle = cmp.Or(p.liveObstacle, refusal)
	return nil
}

// checkLockDriver refuses a live move after whose switch libvirt would not resume the guest.
func (k mover) checkLockDriver(ctx context.Context, plan *movePlan) error {
	if !plan.running() {
		return nil
	}
	err := k.PausedGuests().CheckPausedImage("move the disks of running guest "+plan.Guest, api.Textf("shut it down first"))
	if api.KindOf(err) == api.KindUnsupported {
		return plan.refuseLive(ctx, err)
	}
	return err
}

// assemblePlan builds the command's plan for a full move whose disks are planned. stays lists the disks that do not move.
func (k mover) assemblePlan(ctx context.Context, plan movePlan, toVG string, stays []api.PlannedVolume) (command.Plan, error) {
	if err := k.checkLockDriver(ctx, &plan); err != nil {
		return command.Plan{}, err
	}

	var targets []command.Target
	var need int64
	volumes := stays
	for _, disk := range plan.Disks {
		targets = append(targets, disk.targets()...)
		volumes = append(volumes, api.PlannedVolume{
			Volume: disk.Volume, Guest: plan.Guest, Disk: disk.target(), Tier: plan.Tier, To: disk.Dest, Bytes: disk.Size, Reason: plan.reason(disk),
		})
		need += disk.room
		k.warnLocal(ctx, disk)
	}
	if reloc := plan.Relocation; reloc != nil {
		targets = append(targets, reloc.targets(plan)...)
		volumes = append(volumes, reloc.describe()...)
		need += reloc.room(toVG)
	}

	// planDestVolume has checked each disk on its own, but they must also fit together.
	severalVolumes := len(plan.Disks) > 1 || plan.Relocation != nil
	if toVG != "" && severalVolumes {
		space, err := k.Engine.Space(ctx, toVG)
		free := space.RoomFor(plan.compacts)
		if err != nil || need > free {
			noRoom := k.Sizer().NoRoom(ctx, toVG, need, free)
			return command.Plan{}, cmp.Or(err, noRoom)
		}
	}

	for _, user := range plan.users() {
		targets = append(targets, command.GuestTarget(user.UUID, user.Guest))
		plan.Owner = cmp.Or(plan.Owner, guestdisk.User(user)) // the first guest gets the intent
	}
	var stop command.RequiredStop
	if plan.liveObstacle != nil {
		stop = command.RequiredStop{Guest: plan.Guest, Obstacle: plan.liveObstacle}
	}
	return command.Plan{Targets: targets, Record: plan, Backend: true, Volumes: volumes, Stop: stop}, nil
}

// reason explains how a disk is moved, for --plan.
func (p movePlan) reason(disk moveDisk) string {
	how := "the guest is shut off: qemu-img copies and verifies the data"
	switch {
	case p.running() && p.liveObstacle == nil:
		how = fmt.Sprintf("guest %s is running: libvirt mirrors the disk and then pivots", p.Guest)
	case len(disk.Users) == 0:
		how = "no guest on this host uses the volume: qemu-img copies and verifies the data"
	}
	if disk.changesFormat() {
		how += fmt.Sprintf(", from %s to %s", disk.Format, disk.ToFormat)
	}

	if disk.fromDevice() {
		how += "; the device stays unchanged, and nothing will mark it as outdated"
	}
	if disk.involvesFile() {
		return how + disk.Note
	}
	return "another volume group; " + how + disk.Note
}
