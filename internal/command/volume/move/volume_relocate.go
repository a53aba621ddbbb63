package move

import (
	"cmp"
	"context"
	"path"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/san/lvm"
)

// volumeRelocate implements volume.relocate.
type volumeRelocate struct{ mover }

func (k volumeRelocate) Place(ctx context.Context, args api.RelocateArgs) (string, error) {
	if args.Guest != "" {
		return k.HostOf(ctx, args.Guest)
	}
	return k.HomeOf(ctx, args.Volume), nil
}

func (k volumeRelocate) Plan(ctx context.Context, args api.RelocateArgs) (command.Plan, error) {
	if err := deps.CheckBandwidth(args.Bandwidth); err != nil {
		return command.Plan{}, err
	}
	selected := func(volume model.Volume) string {
		if volume.VG == args.FromVG || slices.Contains(args.Volumes, volume.Name()) {
			return cmp.Or(args.ToVG, volume.VG)
		}
		return ""
	}
	p, plan := movePlan{Tier: api.TierFull, Bandwidth: args.Bandwidth, Thin: args.Compact}, k.planVolume
	if args.Guest != "" {
		plan = k.planGuest
	}
	if err := plan(ctx, &p, args, selected); err != nil {
		return command.Plan{}, err
	}
	if len(p.Disks) == 0 && p.Relocation.empty() {
		return command.Plan{}, deps.BadRequest("%s uses none of the selected volumes as a writable disk or below one; check its definitions with 'virtlvm status'", cmp.Or(args.Guest, args.Volume))
	}
	out, err := k.assemblePlan(ctx, p, args.ToVG, nil)
	out.Once = true
	return out, err
}

func (k volumeRelocate) planGuest(ctx context.Context, plan *movePlan, args api.RelocateArgs, selected func(model.Volume) string) error {
	dom, running, err := k.movableGuest(ctx, args.Guest)
	if err != nil {
		return err
	}
	all, err := k.disksOf(ctx, dom, nil)
	if err != nil {
		return err
	}
	s, _, err := k.newRelocationPlanner(ctx, dom)
	if err != nil {
		return err
	}
	if s.selected, plan.Relocation = selected, s.relocation; running {
		plan.Guest, plan.UUID = dom.Name, dom.UUID
	}
	disks := slices.DeleteFunc(slices.Clone(all), func(disk guestDisk) bool { return disk.inFile() || !disk.Drive() || disk.Role != model.RoleWritable })
	if err := s.addGuest(ctx, disks, all); err != nil {
		return err
	}
	for _, from := range disks {
		disk, vg := s.newDisk(from, ""), selected(from.volume)
		if disk.Sparse = args.Compact; vg == "" && len(s.withAncestors(disk.needs)) == 0 {
			continue
		}
		vg = cmp.Or(vg, from.volume.VG)
		if err := k.planDisk(ctx, plan, disk, from, destination{vg: vg, name: path.Base(from.volume.CopyName(vg))}); err != nil {
			return err
		}
	}
	return nil
}

// needs reports whether an image is the new backing image of a disk.
func (d moveDisk) needs(img image) bool {
	return d.Chain != nil && d.Chain[1].Path == deps.Device(img.Dest)
}

func (k volumeRelocate) planVolume(ctx context.Context, plan *movePlan, args api.RelocateArgs, selected func(model.Volume) string) error {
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
	s := relocationPlanner{mover: k.mover, relocation: &relocation{}, tree: chain.New("", ""), selected: selected}
	plan.Relocation = s.relocation
	images, moved, err := s.addChain(ctx, content.Layers())
	if err != nil || !moved {
		return err
	}
	if slices.ContainsFunc(content.Uses, func(use api.VolumeUse) bool { return len(use.Backing) > 0 }) {
		s.Backing = images[1:]
	}
	// Only guests that read it may keep running.
	subject := &s.Images[len(s.Images)-1]
	if !slices.ContainsFunc(content.Uses, func(use api.VolumeUse) bool { return use.Running }) {
		subject.Role = model.RoleMirror
	}
	return k.UnlessRetained(ctx, volume, k.Engine.Free(ctx, activation.Work{}, volume, subject.Role))
}

// describeReplaceable describes a volume that a copy can replace without a block job.
func (k mover) describeReplaceable(ctx context.Context, volume model.Volume) (storage.Volume, error) {
	content := k.Engine.Describe(ctx, volume, "")
	if !content.InSnapshots() {
		content.Tags = withoutTags(volume.Tags, model.TagLayer, model.TagFrozen)
	}
	for _, use := range content.Uses {
		if use.Part == api.PartDisk && (use.Role == string(model.RoleWritable) || use.Running && use.Role != string(model.RoleReadOnly)) && !volume.Retired() {
			return content, deps.InUse("%s %s; move that guest or, if the disk is shareable, shut down its guests", volume.Name(), storage.Describe(use))
		}
	}
	return content, content.Check(storage.Move)
}

// checkRecordVG refuses to move a record where a host would lose track of it.
func (k mover) checkRecordVG(ctx context.Context, rec model.Volume, vg string) error {
	groups, err := k.Engine.Groups(ctx)
	if vg == rec.VG || !slices.ContainsFunc(groups, func(g lvm.VG) bool { return g.Name == vg && g.LockType == rec.LockType }) {
		return cmp.Or(err, deps.BadRequest("the record %s can move only to another volume group with the lock type %s", rec.Name(), rec.LockType))
	}
	return k.CheckAllFollow(ctx, rec.VG, vg)
}

func (k volumeRelocate) Investigate(ctx context.Context, cmd command.Command) (command.Verdict, error) {
	if len(cmd.Plan) == 0 {
		return deps.NeverAcknowledged(cmd, "'virtlvm volume list'"), nil
	}
	return k.mover.Investigate(ctx, cmd)
}
