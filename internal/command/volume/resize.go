package volume

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
)

func (k volumeResize) Place(ctx context.Context, a api.ResizeArgs) (string, error) {
	return k.HomeOf(ctx, a.Volume), nil // that host has the guest's secrets and backing files
}

// volumeResize implements volume.resize. Apart from a job that may zero the added space, Finish does all the work and
// can be repeated. It grows the volume first, then the image, then the guest's disk. It shrinks only while the
// command has held the volume without interruption, because another user may have written to the end.
type volumeResize struct{ deps.Deps }

// resizePlan is the stored plan.
type resizePlan struct {
	api.ResizeArgs // Size is the absolute virtual size in bytes; Add is resolved
	ID             model.VolumeID
	Old            int64 // size of the volume before
	Room           int64 // size that the volume needs; 0 in the plans of older releases
	Retained       bool  // this host retained the lock without a user
	// Resumes is set if a failed host has left an extension of the volume unfinished.
	Resumes bool `json:"resumes,omitempty"`
}

func (k volumeResize) Plan(ctx context.Context, a api.ResizeArgs) (command.Plan, error) {
	p := resizePlan{ResizeArgs: a}
	v, err := k.Engine.Lookup(ctx, p.Volume)
	if err != nil {
		return command.Plan{}, err
	}
	p.Volume, p.ID, p.Old = v.Name(), v.ID, v.Size
	if key := Interrupted(v); v.HasTag(tagExtending + key) {
		p.Resumes, v.Tags = true, slices.DeleteFunc(slices.Clone(v.Tags), func(tag string) bool { return slices.Contains(extensionTags(key), tag) })
	}
	if err := cmp.Or(deps.CheckZeroing(p.Zeroing), deps.CheckCurrent(v)); err != nil {
		return command.Plan{}, err
	}
	user, err := k.UserOf(v)
	if err != nil {
		return command.Plan{}, err
	}
	content, err := k.resizable(ctx, v, p.Format)
	if err != nil {
		return command.Plan{}, err
	}
	p.Format = content.Image.Format
	targets := []command.Target{deps.VolumeTarget(v, false)}
	if user != nil {
		targets = append(targets, deps.GuestTarget(user.UUID, user.Guest))
	} else {
		if err := k.Engine.Free(ctx, activation.Work{}, v, model.RoleWritable); err != nil {
			return command.Plan{}, err
		}
		if _, err := passphrase(ctx, k.Deps, content, "resize"); err != nil {
			return command.Plan{}, err
		}
	}
	for _, h := range k.Engine.HoldsOf(v.ID) {
		p.Retained = p.Retained || h.Owner == model.OwnerRetained && h.Phase == model.PhaseHeld
	}
	if err := k.planSize(ctx, &p, content, user); err != nil {
		return command.Plan{}, err
	}
	note := fmt.Sprintf("the disk on %s gets a size of %s", p.Volume, api.FormatSize(p.Size))
	if p.Shrink {
		note += ", and any data beyond that is lost"
	}
	return command.Plan{Targets: targets, Record: p, Once: true, Notes: []string{note}}, nil
}

// resizable describes a volume whose size may change.
func (k volumeResize) resizable(ctx context.Context, v model.Volume, format string) (storage.Volume, error) {
	content, err := k.Describe(ctx, v, format, storage.Grow)
	if err == nil && v.HasTag(model.TagShared) {
		err = deps.Unsupported("%s is tagged %s and may be active on several hosts, but resizing requires an exclusive lock; run 'virtlvm volume template --undo %[1]s' first", v.Name(), model.TagShared)
	}
	return content, err
}

// planSize makes the size absolute and checks it.
func (k volumeResize) planSize(ctx context.Context, p *resizePlan, v storage.Volume, user *deps.User) error {
	sees := v.VirtualSize()
	if p.Size <= 0 || p.Size > deps.MaxSize || p.Add && p.Size > deps.MaxSize-sees {
		return deps.BadRequest("invalid size of %d bytes; the size must be positive and at most 4 EiB", p.Size)
	}
	if p.Add {
		p.Size, p.Add = p.Size+sees, false
	}
	free, err := k.planRoom(ctx, p, v)
	if err != nil {
		return err
	}
	if sees == p.Size && user != nil { // an earlier command may have failed to notify the guest
		if capacity, err := k.Virt.Capacity(ctx, user.UUID, user.Target); err == nil {
			sees = capacity
		}
	}
	p.Shrink = p.Shrink && sees > p.Size // a planned extension never turns into a shrink
	switch {
	case sees == p.Size && !p.Resumes:
		return deps.BadRequest("the size of %s is already %s", v.Name(), api.FormatSize(sees))
	case p.Room-v.Size > free:
		return k.Sizer().NoRoom(ctx, v.VG, p.Room-v.Size, free)
	}
	return checkDirection(*p, v, user)
}

// planRoom rounds the size, computes the space for it, and returns the free space of the VG.
func (k volumeResize) planRoom(ctx context.Context, p *resizePlan, v storage.Volume) (free int64, err error) {
	extent, free, err := k.Engine.ExtentSize(ctx, v.VG)
	if err != nil {
		return 0, err
	}
	h := v.Image.Header
	if p.Format == deps.FormatRaw {
		p.Room = deps.RoundUp(p.Size+h.Keys.Length, extent)
		p.Size = p.Room - h.Keys.Length
		return free, nil
	}
	p.Size = deps.RoundUp(p.Size, deps.Sector)
	if v.Thin() { // only the tables grow
		tables := deps.EmptySize(qemuimg.ImageSpec{Size: p.Size, Options: h.Options}) + deps.Mebibyte
		p.Room = max(v.Size, deps.RoundUp(k.Sizer().ImageEnd(ctx, v.Volume)+tables, extent))
		return v.VGFree, nil
	}
	room, err := k.Sizer().VolumeSize(ctx, deps.FormatQcow2, p.Size, 1, h.Options...)
	if h.Snapshots > 0 { // they keep the space that they have
		room = max(room, v.Size+p.Size-h.Size)
	}
	p.Room = deps.RoundUp(room+deps.KeySpace(v.Image), extent)
	return free, err
}

// checkDirection refuses what is unsafe about a shrink, or about growing back over a backing image.
func checkDirection(p resizePlan, v storage.Volume, user *deps.User) error {
	switch sees := v.VirtualSize(); {
	case sees <= p.Size:
		if user == nil && len(v.Backing) > 0 && !deps.Openable(v.Backing) && v.Backing[0].Header.Size > sees {
			return deps.Unsupported("%s is smaller than its backing image, whose data would reappear; resize it while its guest runs", v.Name())
		}
		return nil
	case !p.Shrink:
		return deps.BadRequest("shrinking %s from %s to %s discards the data at its end; specify --shrink if the guest no longer uses that space", v.Name(), api.FormatSize(sees), api.FormatSize(p.Size))
	case user != nil:
		return deps.InUse("cannot shrink %s while guest %s is running; shut down the guest first", v.Name(), user.Guest)
	}
	return v.Check(storage.Shrink)
}

// Start implements deps.Command. It acquires a volume that may shrink; Finish does the rest.
func (k volumeResize) Start(ctx context.Context, c command.Command, p resizePlan) error {
	if p.Resumes {
		v, err := k.Engine.Lookup(ctx, p.Volume)
		if err == nil && Interrupted(v) != "" {
			err = finishInterrupted(ctx, k.Deps, v)
		}
		if err != nil {
			return err
		}
	}
	if !p.Shrink {
		return nil
	}
	_, err := k.Engine.Acquire(ctx, activation.Work{Key: c.Key}, p.Volume, model.RoleWritable)
	return err
}

func (k volumeResize) Status(ctx context.Context, c command.Command, p resizePlan) (command.Status, error) {
	return k.Zeroer().ZeroingStatus(ctx, c.Key, p.Old, p.Room), nil
}
