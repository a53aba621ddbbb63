package volume

import (
	"cmp"
	"context"

	"github.com/google/uuid"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/engine/activation"
)

// volumeAssign implements volume.assign. It changes only tags, so it runs on any host, also beside a running guest.
type volumeAssign struct{ deps.Deps }

// assignPlan is the stored plan.
type assignPlan struct {
	api.AssignArgs
	ID   model.VolumeID   `json:"id"`
	Disk api.DiskIdentity `json:"disk"`
}

func (volumeAssign) Place(context.Context, api.AssignArgs) (string, error) { return "", nil }

func (k volumeAssign) Plan(ctx context.Context, a api.AssignArgs) (command.Plan, error) {
	if err := api.CheckDiskLabel(a.Label); err != nil {
		return command.Plan{}, err
	}
	owner, err := k.owner(ctx, a)
	if err != nil {
		return command.Plan{}, err
	}
	v, err := k.Engine.Lookup(ctx, a.Volume)
	if err != nil {
		return command.Plan{}, err
	}
	before, err := deps.DiskOf(ctx, k.Deps, v)
	if err != nil {
		return command.Plan{}, err
	}
	if err := checkAssignable(v, before, a.NewID); err != nil {
		return command.Plan{}, err
	}
	a.Volume = v.Name()
	p := assignPlan{AssignArgs: a, ID: v.ID, Disk: api.DiskIdentity{ID: before.ID, Owner: owner, Assigned: true, Label: a.Label}}
	if a.NewID {
		p.Disk.ID = model.NewDisk(owner, uuid.NewString()).ID
	} else if owner == before.Owner {
		p.Disk.Label = cmp.Or(a.Label, before.Label)
	}
	if before.Foreign(owner) && !a.Independent {
		api.Warn(ctx, api.WarnProtection, "", "%s can now be deleted together with guest %s", a.Volume, a.Guest)
	}
	return command.Plan{Targets: []command.Target{deps.VolumeTarget(v, false)}, Record: p, Notes: []string{p.summary()}}, nil
}

func (k volumeAssign) owner(ctx context.Context, a api.AssignArgs) (string, error) {
	if a.Independent == (a.Guest != "") {
		return "", deps.BadRequest("specify either --guest or --independent")
	}
	if a.Independent {
		return model.DiskIndependent, nil
	}
	g, err := k.Lookup().Resolve(ctx, a.Guest)
	return g.UUID, err
}

func checkAssignable(v model.Volume, d model.Disk, newID bool) error {
	_, record := v.HasTagOf(model.TagRecord)
	_, layer := v.HasTagOf(model.TagLayer)
	switch {
	case record, v.HasTag(model.TagScratch):
		return deps.BadRequest("%s is a record or scratch volume; specify a disk", v.Name())
	case newID && layer:
		return deps.InUse("%s shares its identity with snapshot layers; delete the snapshots first", v.Name())
	case d.Owner == model.DiskUnknown && !newID:
		return deps.Unsupported("cannot read the tag %s of %s; upgrade virtlvm, or specify --new-id", model.TagDisk, v.Name())
	}
	return deps.CheckComplete(v)
}

// checkOwner validates the owner and label of a new volume.
func checkOwner(owner, label string) error {
	if owner == "" && label == "" {
		return nil
	}
	parsed, err := uuid.Parse(owner)
	isGuest := err == nil && parsed.String() == owner
	if !isGuest && owner != model.DiskIndependent {
		return deps.BadRequest("invalid owner %.60q; specify the UUID of a guest, or %s", owner, model.DiskIndependent)
	}
	return api.CheckDiskLabel(label)
}

func (p assignPlan) summary() string {
	if p.Independent {
		return p.Volume + " is an independent disk"
	}
	return p.Volume + " belongs to guest " + p.Guest
}

func (k volumeAssign) Finish(ctx context.Context, c command.Command, p assignPlan, _ command.Status) (command.Verdict, error) {
	if c.Rebooted { // the disk may have been assigned again on another host
		return k.Investigate(ctx, c)
	}
	switch err := k.apply(ctx, c, p); {
	case deps.OutcomeUnknown(ctx, err):
		return command.Verdict{}, err
	case err != nil:
		return deps.NotDone("cannot assign %s: %v", p.Volume, err), nil
	}
	return deps.Done("%s", p.summary()), nil
}

func (k volumeAssign) apply(ctx context.Context, c command.Command, p assignPlan) error {
	v, err := deps.LookupPlanned(ctx, k.Engine, p.Volume, p.ID)
	if err != nil {
		return err
	}
	volumes := []model.Volume{v}
	if !p.NewID {
		all, err := k.Engine.ManagedVolumes(ctx)
		if err != nil {
			return err
		}
		volumes = model.DisksOf(all).Volumes(p.Disk.ID)
	}
	disk := model.Disk{ID: p.Disk.ID, Owner: p.Disk.Owner, Label: p.Disk.Label}
	return deps.SetDisk(ctx, k.Deps, activation.Work{Key: c.Key}, volumes, disk)
}

func (volumeAssign) Investigate(_ context.Context, c command.Command) (command.Verdict, error) {
	return deps.NotDone("%s failed before it had confirmed the assignment; repeat the command", c.Executor), nil
}

func (volumeAssign) Result(_ context.Context, _ command.Command, p assignPlan) any {
	return api.AssignResult{Volume: p.Volume, Disk: p.Disk}
}
