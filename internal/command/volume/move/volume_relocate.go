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

// relocator implements volume.relocate.
type relocator struct{ mover }

func (k relocator) Place(ctx context.Context, a api.RelocateArgs) (string, error) {
	if a.Guest != "" {
		return k.HostOf(ctx, a.Guest)
	}
	return k.HomeOf(ctx, a.Volume), nil
}

func (k relocator) Plan(ctx context.Context, a api.RelocateArgs) (command.Plan, error) {
	if err := deps.CheckBandwidth(a.Bandwidth); err != nil {
		return command.Plan{}, err
	}
	selected := func(v model.Volume) string {
		if v.VG == a.FromVG || slices.Contains(a.Volumes, v.Name()) {
			return cmp.Or(a.ToVG, v.VG)
		}
		return ""
	}
	p, plan := movePlan{Tier: api.TierFull, Bandwidth: a.Bandwidth, Thin: a.Compact}, k.planVolume
	if a.Guest != "" {
		plan = k.planGuest
	}
	if err := plan(ctx, &p, a, selected); err != nil {
		return command.Plan{}, err
	}
	if len(p.Disks) == 0 && p.Relocation.empty() {
		return command.Plan{}, deps.BadRequest("%s uses none of the selected volumes as a writable disk or below one; check its definitions with 'virtlvm status'", cmp.Or(a.Guest, a.Volume))
	}
	out, err := k.full(ctx, p, a.ToVG, nil)
	out.Once = true
	return out, err
}

func (k relocator) planGuest(ctx context.Context, p *movePlan, a api.RelocateArgs, selected func(model.Volume) string) error {
	dom, running, err := k.movableGuest(ctx, a.Guest)
	if err != nil {
		return err
	}
	all, err := k.disksOf(ctx, dom, nil)
	if err != nil {
		return err
	}
	s, _, err := k.imagesOf(ctx, dom)
	if err != nil {
		return err
	}
	if s.selected, p.Relocation = selected, s.relocation; running {
		p.Guest, p.UUID = dom.Name, dom.UUID
	}
	disks := slices.DeleteFunc(slices.Clone(all), func(d guestDisk) bool { return d.inFile() || !d.Drive() || d.Role != model.RoleWritable })
	if err := s.addGuest(ctx, disks, all); err != nil {
		return err
	}
	for _, from := range disks {
		d, vg := s.disk(from, ""), selected(from.volume)
		if d.Sparse = a.Compact; vg == "" && len(s.family(d.needs)) == 0 {
			continue
		}
		vg = cmp.Or(vg, from.volume.VG)
		if err := k.planDisk(ctx, p, d, from, destination{vg: vg, name: path.Base(from.volume.CopyName(vg))}); err != nil {
			return err
		}
	}
	return nil
}

// needs reports whether an image is the new backing image of a disk.
func (d moveDisk) needs(im image) bool {
	return d.Chain != nil && d.Chain[1].Path == deps.Device(im.Dest)
}

func (k relocator) planVolume(ctx context.Context, p *movePlan, a api.RelocateArgs, selected func(model.Volume) string) error {
	v, err := k.Engine.Lookup(ctx, a.Volume)
	if err != nil {
		return err
	}
	if uuid, isRecord := v.HasTagOf(model.TagRecord); isRecord {
		p.Relocation = &relocation{Guest: v.Name(), UUID: uuid, Record: v.Name(), RecordVG: a.ToVG}
		return k.checkRecordVG(ctx, v, a.ToVG)
	}
	content, err := k.replaceable(ctx, v)
	if err != nil {
		return err
	}
	s := imageSet{mover: k.mover, relocation: &relocation{}, tree: chain.New("", ""), selected: selected}
	p.Relocation = s.relocation
	images, moved, err := s.addChain(ctx, content.Layers())
	if err != nil || !moved {
		return err
	}
	if slices.ContainsFunc(content.Uses, func(u api.VolumeUse) bool { return len(u.Backing) > 0 }) {
		s.Backing = images[1:]
	}
	// Only guests that read it may keep running.
	subject := &s.Images[len(s.Images)-1]
	if !slices.ContainsFunc(content.Uses, func(u api.VolumeUse) bool { return u.Running }) {
		subject.Role = model.RoleMirror
	}
	return k.UnlessRetained(ctx, v, k.Engine.Free(ctx, activation.Work{}, v, subject.Role))
}

// replaceable describes a volume that a copy can replace without a block job.
func (k mover) replaceable(ctx context.Context, v model.Volume) (storage.Volume, error) {
	content := k.Engine.Describe(ctx, v, "")
	if !content.InSnapshots() {
		content.Tags = withoutTags(v.Tags, model.TagLayer, model.TagFrozen)
	}
	for _, u := range content.Uses {
		if u.Part == api.PartDisk && (u.Role == string(model.RoleWritable) || u.Running && u.Role != string(model.RoleReadOnly)) && !v.Retired() {
			return content, deps.InUse("%s %s; move that guest or, if the disk is shareable, shut down its guests", v.Name(), storage.Describe(u))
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

func (k relocator) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	if len(c.Plan) == 0 {
		return deps.NeverAcknowledged(c, "'virtlvm volume list'"), nil
	}
	return k.mover.Investigate(ctx, c)
}
