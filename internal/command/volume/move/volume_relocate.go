package move

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/san/lvm"
)

// volumeRelocate implements volume.relocate: it moves selected volumes of a guest, or one volume that is no guest's own
// disk, together with what depends on them. relocation.go describes the protocol.
type volumeRelocate struct{ mover }

func (k volumeRelocate) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.RelocateArgs, movePlan]{
		Place:    k.Place,
		Plan:     k.Plan,
		Explain:  explainMove,
		Work:     k.chooseWork,
		Judge:    func(ctx context.Context, r *moveRun) error { return k.judge(ctx, r.Command, r.Plan) },
		Evidence: func(api.RelocateArgs) string { return fmt.Sprint(api.Advise("virtlvm volume list").String()) },
		Result:   moveResult,
	})
}

// Place selects the host of the guest, or else of the volume.
func (k volumeRelocate) Place(ctx context.Context, args api.RelocateArgs) (string, error) {
	if args.Guest != "" {
		return k.Lookup().Place(ctx, args.Guest)
	}
	return k.Locking().HomeOf(ctx, args.Volume), nil
}

// Plan plans the relocation of a guest or of a volume.
func (k volumeRelocate) Plan(ctx context.Context, args api.RelocateArgs) (command.Plan, error) {
	if err := refuse.InvalidBandwidth(args.Bandwidth); err != nil {
		return command.Plan{}, err
	}

	selected := func(volume model.Volume) string {
		if volume.VG == args.FromVG || slices.Contains(args.Volumes, volume.Name()) {
			return cmp.Or(args.ToVG, volume.VG)
		}
		return ""
	}
	planSubject := k.planVolume
	if args.Guest != "" {
		planSubject = k.planGuest
	}
	plan := movePlan{Tier: api.TierFull, Bandwidth: args.Bandwidth, Thin: args.Compact, compacts: args.Compact}
	if err := planSubject(ctx, &plan, args, selected); err != nil {
		return command.Plan{}, err
	}
	if len(plan.Disks) == 0 && plan.Relocation.empty() {
		return command.Plan{}, refuse.BadRequest("%s uses none of the selected volumes as a writable disk or below one; "+
			"check its definitions with %s", cmp.Or(args.Guest, args.Volume), api.Advise("virtlvm status"))
	}

	assembled, err := k.assemblePlan(ctx, plan, args.ToVG, nil)
	assembled.Once = true
	return assembled, err
}

// planGuest plans the relocation of a guest's writable disks, with their backing images and snapshots.
func (k volumeRelocate) planGuest(ctx context.Context, plan *movePlan, args api.RelocateArgs, selected selector) error {
	dom, isRunning, err := k.movableGuest(ctx, args.Guest)
	if err != nil {
		return err
	}
	all, err := k.disksOf(ctx, dom, nil)
	if err != nil {
		return err
	}
	planner, _, err := k.newRelocationPlanner(ctx, dom)
	if err != nil {
		return err
	}
	planner.selected = selected
	plan.Relocation = planner.relocation
	if isRunning {
		plan.setRunning(dom.Name, dom.UUID)
	}

	var writable []guestDisk
	for _, disk := range all {
		if !disk.inFile() && disk.Drive() && disk.Role == model.RoleWritable {
			writable = append(writable, disk)
		}
	}
	if err := planner.addGuest(ctx, writable, all); err != nil {
		return err
	}

	for _, from := range writable {
		disk := planner.newDisk(from, "")
		disk.Sparse = args.Compact

		// A disk that is not selected is still copied, within its VG, if its backing image moves.
		vg := selected(from.volume)
		if vg == "" && !slices.ContainsFunc(planner.Images, disk.needs) {
			continue
		}
		vg = cmp.Or(vg, from.volume.VG)
		to := destination{vg: vg, name: path.Base(from.volume.CopyName(vg))}
		if err := k.planDisk(ctx, plan, disk, from, to); err != nil {
			return err
		}
	}
	return nil
}

// needs reports whether an image is the new backing image of a disk.
func (d moveDisk) needs(img image) bool {
	return d.Chain != nil && d.Chain[1].Path == managedlv.Device(img.Dest)
}

// planVolume plans the relocation of a record, or of a volume with its backing images.
func (k volumeRelocate) planVolume(ctx context.Context, plan *movePlan, args api.RelocateArgs, selected selector) error {
	volume, err := k.Engine.Lookup(ctx, args.Volume)
	if err != nil {
		return err
	}
	if uuid, isRecord := volume.HasTagOf(model.TagRecord); isRecord {
		plan.Relocation = &relocation{Guest: volume.Name(), UUID: uuid, Record: volume.Name(), RecordVG: args.ToVG}
		return k.checkRecordVG(ctx, volume, args.ToVG)
	}

	content, err := k.describeReplaceable(ctx, volume)
	if err != nil {
		return err
	}
	planner := relocationPlanner{mover: k.mover, relocation: &relocation{}, tree: chain.New("", ""), selected: selected}
	plan.Relocation = planner.relocation
	newChain, moved, err := planner.addChain(ctx, content.Layers())
	if err != nil || !moved {
		return err
	}

	chainIsDeclared := slices.ContainsFunc(content.Uses, func(use api.VolumeUse) bool { return len(use.Backing) > 0 })
	if chainIsDeclared {
		planner.Backing = newChain[1:]
	}

	// Only guests that read the volume may keep running. If there are none, the command locks it exclusively.
	subject := planner.lastImage()
	hasRunningReader := slices.ContainsFunc(content.Uses, func(use api.VolumeUse) bool { return use.Running })
	if !hasRunningReader {
		subject.Role = model.RoleMirror
	}
	return k.Locking().UnlessRetained(ctx, volume, k.Engine.Free(ctx, activation.Owner{}, volume, subject.Role))
}

// describeReplaceable describes a volume that a copy can replace without a block job, and refuses any other.
func (k mover) describeReplaceable(ctx context.Context, volume model.Volume) (storage.Volume, error) {
	content := k.Engine.Describe(ctx, volume, "")
	if !content.InSnapshots() {
		content.Tags = withoutTags(volume.Tags, model.TagLayer, model.TagFrozen)
	}

	for _, use := range content.Uses {
		if writesAsDisk(use) && !volume.Retired() {
			return content, refuse.InUse("%s %s; move that guest or, if the disk is shareable, shut down its guests",
				volume.Name(), storage.Describe(use))
		}
	}
	return content, content.Check(storage.Move)
}

// writesAsDisk reports whether a guest has a volume as its own writable disk, or is running with it as a shareable one.
func writesAsDisk(use api.VolumeUse) bool {
	if use.Part != api.PartDisk {
		return false
	}
	if use.Role == string(model.RoleWritable) {
		return true
	}
	return use.Running && use.Role != string(model.RoleReadOnly)
}

// checkRecordVG refuses to move a record where a host would lose track of it.
func (k mover) checkRecordVG(ctx context.Context, recordVolume model.Volume, vg string) error {
	groups, err := k.Engine.Groups(ctx)
	sameLockType := slices.ContainsFunc(groups, func(group lvm.VG) bool { return group.Name == vg && group.LockType == recordVolume.LockType })
	if vg != recordVolume.VG && sameLockType {
		return k.SharedVGs().CheckAllFollow(ctx, recordVolume.VG, vg)
	}

	if err != nil {
		return err
	}
	return refuse.BadRequest("the record %s can move only to another volume group with the lock type %s",
		recordVolume.Name(), recordVolume.LockType)
}
