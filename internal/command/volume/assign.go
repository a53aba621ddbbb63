package volume

import (
	"cmp"
	"context"
	"uuid"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/engine/activation"
)

// volumeAssign implements volume.assign. It changes only tags, so it runs on any host, also beside a running guest.
type volumeAssign struct{ deps.Deps }

// assignPlan is the stored plan.
type assignPlan struct {
	api.AssignArgs
	ID   model.VolumeID   `json:"id"`
	Disk api.DiskIdentity `json:"disk"` // the identity that the disk is to get
}

func (p assignPlan) summary() string {
	if p.Independent {
		return p.Volume + " is an independent disk"
	}
	return p.Volume + " belongs to guest " + p.Guest
}

type assignRun = kind.Run[assignPlan]

func (k volumeAssign) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.AssignArgs, assignPlan]{
		Plan:    k.Plan,
		Explain: k.Explain,
		Action:  func(plan assignPlan) string { return "assign " + plan.Volume },
		Work:    kind.Direct(k.finish),
		Judge:   k.judge,
		Result: func(_ context.Context, r *assignRun) any {
			return api.AssignResult{Volume: r.Plan.Volume, Disk: r.Plan.Disk}
		},
	})
}

func (k volumeAssign) Plan(ctx context.Context, args api.AssignArgs) (command.Plan, error) {
	if err := api.CheckDiskLabel(args.Label); err != nil {
		return command.Plan{}, err
	}
	owner, err := k.newOwner(ctx, args)
	if err != nil {
		return command.Plan{}, err
	}

	volume, err := k.Engine.Lookup(ctx, args.Volume)
	if err != nil {
		return command.Plan{}, err
	}
	before, err := k.Identities().DiskOf(ctx, volume)
	if err != nil {
		return command.Plan{}, err
	}
	if err := checkAssignable(volume, before, args.NewID); err != nil {
		return command.Plan{}, err
	}

	args.Volume = volume.Name()
	plan := assignPlan{AssignArgs: args, ID: volume.ID, Disk: assignedIdentity(before, owner, args)}
	if before.Foreign(owner) && !args.Independent {
		api.Warn(ctx, api.WarnProtection, "", "%s can now be deleted together with guest %s", args.Volume, args.Guest)
	}
	return command.Plan{Targets: []command.Target{command.VolumeTarget(volume, false)}, Record: plan, Notes: []string{plan.summary()}}, nil
}

// newOwner returns the UUID of the requested guest, or model.DiskIndependent.
func (k volumeAssign) newOwner(ctx context.Context, args api.AssignArgs) (string, error) {
	hasGuest := args.Guest != ""
	if args.Independent == hasGuest {
		return "", refuse.BadRequest("specify either --guest or --independent")
	}
	if args.Independent {
		return model.DiskIndependent, nil
	}
	guest, err := k.Lookup().Resolve(ctx, args.Guest)
	return guest.UUID, err
}

// assignedIdentity returns the identity of a disk after the assignment. Unless a label is requested, the disk keeps its
// label only if it keeps both its ID and its owner.
func assignedIdentity(before model.Disk, owner string, args api.AssignArgs) api.DiskIdentity {
	identity := api.DiskIdentity{ID: before.ID, Owner: owner, Assigned: true, Label: args.Label}
	if args.NewID {
		identity.ID = model.NewDisk(owner, uuid.NewV4().String()).ID
	} else if owner == before.Owner {
		identity.Label = cmp.Or(args.Label, before.Label)
	}
	return identity
}

func checkAssignable(volume model.Volume, disk model.Disk, newID bool) error {
	_, isRecord := volume.HasTagOf(model.TagRecord)
	_, isLayer := volume.HasTagOf(model.TagLayer)
	switch {
	case isRecord || volume.HasTag(model.TagScratch):
		return refuse.BadRequest("%s is a record or scratch volume; specify a disk", volume.Name())
	case newID && isLayer:
		return refuse.InUse("%s shares its identity with snapshot layers; delete the snapshots first", volume.Name())
	case disk.Owner == model.DiskUnknown && !newID:
		return refuse.Unsupported("cannot read the tag %s of %s; upgrade virtlvm, or specify --new-id", model.TagDisk, volume.Name())
	}
	return managedlv.CheckComplete(volume)
}

// checkOwner validates the owner and label of a new volume.
func checkOwner(owner, label string) error {
	if owner == "" && label == "" {
		return nil
	}
	parsed, err := uuid.Parse(owner)
	isGuest := err == nil && parsed.String() == owner
	if !isGuest && owner != model.DiskIndependent {
		return refuse.BadRequest("invalid owner %.60q; specify the UUID of a guest, or %s", owner, model.DiskIndependent)
	}
	return api.CheckDiskLabel(label)
}

func (k volumeAssign) finish(ctx context.Context, r *assignRun) error {
	if err := k.apply(ctx, r.Owner(), r.Plan); err != nil {
		return r.Fail(ctx, err)
	}
	return kind.Done("%s", r.Plan.summary())
}

// apply tags all volumes that store the disk. A new ID is given only to the named volume.
func (k volumeAssign) apply(ctx context.Context, work activation.Owner, plan assignPlan) error {
	volume, err := managedlv.LookupPlanned(ctx, k.Engine, plan.Volume, plan.ID)
	if err != nil {
		return err
	}

	volumes := []model.Volume{volume}
	if !plan.NewID {
		all, err := k.Engine.ManagedVolumes(ctx)
		if err != nil {
			return err
		}
		volumes = model.DisksOf(all).Volumes(plan.Disk.ID)
	}

	disk := model.Disk{ID: plan.Disk.ID, Owner: plan.Disk.Owner, Label: plan.Disk.Label}
	return k.Identities().SetDisk(ctx, work, volumes, disk)
}

func (volumeAssign) judge(_ context.Context, r *assignRun) error {
	return kind.Failed("%s failed before it had confirmed the assignment; repeat the command", r.Executor)
}
