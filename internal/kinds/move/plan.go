package move

import (
	"cmp"
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/kinds/kit"
	"virtlvm/internal/model"
	"virtlvm/internal/storage"
)

// planFull checks that a volume can be copied to another VG and adds it to the plan.
func (k mover) planFull(ctx context.Context, p *movePlan, d *moveDisk, src model.Volume, toVG, name string) error {
	if err := k.planHolder(ctx, p, src); err != nil {
		return err
	}
	content, err := k.movable(ctx, *p, d, src)
	if err != nil {
		return err
	}
	if err := k.planUsers(*p, d, content); err != nil {
		return err
	}
	if err := k.planDestination(ctx, d, src, toVG, name); err != nil {
		return err
	}
	for _, other := range p.Disks {
		if other.Dest == d.Dest {
			return kit.BadRequest("%s and %s would both become %s; move one of them first, with 'virtlvm volume move --name'", other.Volume, d.Volume, d.Dest)
		}
	}
	if d.Tags = content.ContentTags(); d.Format != d.ToFormat {
		d.Tags = storage.Layer{Image: api.Image{Format: d.ToFormat}}.Tags()
	}
	p.Disks = append(p.Disks, *d)
	return k.redefinable(ctx, content, toVG)
}

// planHolder finds the guest that runs with the volume, if there is one.
func (k mover) planHolder(ctx context.Context, p *movePlan, src model.Volume) error {
	var owner *model.Hold
	for _, h := range k.Engine.HoldsOf(src.ID) {
		if h.Owner == model.OwnerRetained {
			continue // gives way
		}
		if !model.IsGuest(h.Owner) || owner != nil || h.Phase != model.PhaseHeld {
			return kit.InUse("%s is held on this host (%s) by %s; a volume can be moved only if it is idle or used by a single running guest", src.Name(), k.Host, h.Subject())
		}
		owner = &h
	}
	if owner == nil {
		return k.Engine.Free(ctx, activation.Work{}, src, model.RoleWritable)
	}
	g, err := kit.RunningGuest(k.Guests, owner.Guest, k.Host)
	p.Guest, p.UUID = g.Name, g.UUID
	return err
}

// movable describes the source and completes the disk's formats, or refuses a move that would lose something.
func (k mover) movable(ctx context.Context, p movePlan, d *moveDisk, src model.Volume) (storage.Volume, error) {
	op := storage.Move | storage.Relocate
	if p.running() {
		op = storage.MoveLive
	}
	content, err := k.Describe(ctx, src, d.Format, op)
	d.Format = content.Image.Format
	if err = cmp.Or(err, kit.CheckFormat(&d.ToFormat, d.Format)); err != nil || d.Format == d.ToFormat {
		return content, err
	}
	if err := kit.Convertible(content, false); err != nil || !p.running() || d.Format == kit.FormatRaw {
		return content, err
	}
	if content.Image.Header.Bitmaps, err = k.Virt.Checkpoints(ctx, p.UUID); err != nil {
		return content, err
	}
	return content, content.Check(storage.Convert)
}

// planUsers records the running guest, or else the guests that are defined on this host with the volume.
func (k mover) planUsers(p movePlan, d *moveDisk, src storage.Volume) error {
	for _, u := range src.Uses {
		switch {
		case u.Part != api.PartDisk || u.Host != k.Host || u.Running != p.running():
		case u.Saved:
			return kit.SavedImage(u.Guest, src.Name())
		case u.Role != string(model.RoleWritable):
			return kit.Unsupported("disk %s of guest %s (%s) cannot be moved: it is %s", u.Target, u.Guest, src.Name(), u.Role)
		default:
			d.Users = append(d.Users, diskUser{Guest: u.Guest, UUID: u.UUID, Target: u.Target})
		}
	}
	if !p.running() {
		return nil
	}
	_, err := kit.RunningUse(src, p.Guest)
	return err
}

// planDestination checks the volume to be created.
func (k mover) planDestination(ctx context.Context, d *moveDisk, src model.Volume, toVG, name string) error {
	if toVG == src.VG {
		return kit.BadRequest("%s is already in volume group %s; to transfer its lock, specify --to-host", src.Name(), toVG)
	}
	vg, lv, err := kit.SplitName(toVG + "/" + name)
	if err != nil {
		return err
	}
	d.Dest = vg + "/" + lv
	if _, _, err := k.Engine.ExtentSize(ctx, src.VG); err != nil {
		return err // the source could not be tagged after the copy
	}
	extent, free, err := k.Engine.ExtentSize(ctx, vg)
	if err != nil {
		return err
	}
	need, err := k.destRoom(ctx, *d, extent)
	switch {
	case err != nil:
		return err
	case d.ToFormat == kit.FormatRaw && d.Format == kit.FormatRaw && (extent <= 0 || src.Size%extent != 0):
		return kit.BadRequest("the size of %s (%d bytes) is not a multiple of the extent size of %s (%d bytes), so the move would change it; extend it first with 'virtlvm volume resize'", src.Name(), src.Size, vg, extent)
	case need > free:
		return kit.NoSpace(vg, need, free)
	}
	switch _, err := k.Engine.Lookup(ctx, d.Dest); {
	case err == nil:
		return kit.InUse("%s already exists; delete it, or specify another name with 'virtlvm volume move --name'", d.Dest)
	case !kit.IsNotFound(err):
		return err
	}
	return nil
}

// destRoom estimates the size of the destination. A conversion to raw may need less.
func (k mover) destRoom(ctx context.Context, d moveDisk, extent int64) (int64, error) {
	if d.Format == kit.FormatRaw && d.ToFormat == kit.FormatQcow2 {
		return k.VolumeSize(ctx, kit.FormatQcow2, d.Size, extent)
	}
	return kit.RoundUp(d.Size, extent), nil
}
