package volume

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/guestdisk"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain"
)

// volumeFlatten implements volume.flatten. It copies into the volume what the volume reads from its backing chain: with a
// job if the volume is idle, and with a block pull if a guest runs with it. The content of the disk is the same at every
// instant, so an interrupted command needs no rollback, and repeating it completes whatever is missing.
//
// Steps:
//  1. Start acquires an idle volume, repeats the checks, and extends the volume to take the data.
//  2. For a block pull, it ensures that the link tag (storage.Link) names the backing image.
//  3. The job or the pull copies the data, and then removes the backing image from the header.
//  4. Finish trims an idle thin volume, or flushes the guest's disks. Only after that flush is the link tag removed.
//  5. It confirms that the source of an import has not changed. It removes the chain from the definitions, under the lock of a
//     registered guest's record. Last, it removes the backing tag, which protects the chain from deletion.
//
// Commit point: for a job, the change of the header, which follows the flush of all data. For a pull, the flush in step 4,
// because QEMU changes the header, and libvirt the definition, while tables of the pulled data are still in memory.
//
// After a crash: the job and the pull outlive the daemon, which continues when it returns. If the host or QEMU fails
// before the commit point, the chain is intact and the command fails. Should the header or a definition have lost the
// chain too early, the next start on any host puts it back from the link tag (RecoverPull). For a pull that an earlier
// release has started without that tag, Finish does so from the plan. After the commit point the data is complete, and
// the executor or a repetition of the command removes the remaining references. An executor that has lost its lock leaves
// them if the header names a backing image again, or if a guest's link tag shows that its pull may not be flushed.
type volumeFlatten struct{ deps.Deps }

// flattenPlan is the stored plan.
type flattenPlan struct {
	api.FlattenArgs
	ID  model.VolumeID `json:"id"`
	Old int64          `json:"old"` // size of the volume before
	// Backing is the chain, nearest first, as "vg/lv" or paths. It is empty if there is nothing to copy.
	Backing []string `json:"backing,omitempty"`
	// Stale are the images that some definition still declares below a volume that is flat already.
	Stale []string `json:"stale,omitempty"`
	// Linked is set if the header names a backing image. Otherwise only a definition declares the chain.
	Linked bool            `json:"linked,omitempty"`
	Bytes  int64           `json:"bytes,omitempty"` // upper bound for the data to copy
	User   *guestdisk.User `json:"user,omitempty"`  // the guest that runs with the volume
	PID    int             `json:"pid,omitempty"`   // of its QEMU
	// Link is the backing image as the header names it. A header that has lost it too early is repaired with it.
	Link api.Image `json:"link,omitzero"`
	// Backup is the ID of the backup that is being restored, if the backing image has another.
	Backup string `json:"backup,omitempty"`
	// Protected is set if a tag keeps the backing image from being deleted.
	Protected bool `json:"protected,omitempty"`
	// Recorded is set if the pull begins only with a storage.Link, which then replaces Link and Protected.
	Recorded bool `json:"recorded,omitempty"`
}

// copies reports whether the command needs a job or a block pull. Otherwise it only removes references.
func (p flattenPlan) copies() bool { return len(p.Backing) > 0 || p.Linked }

// live reports whether a guest runs with the volume.
func (p flattenPlan) live() bool { return p.User != nil }

// formerBacking returns the images on which the volume no longer depends afterwards.
func (p flattenPlan) formerBacking() []string { return slices.Concat(p.Backing, p.Stale) }

// describe returns what --plan shows.
func (p flattenPlan) describe() api.PlannedVolume {
	planned := api.PlannedVolume{Volume: p.Volume, To: p.Volume, Tier: api.TierStays, Reason: "it has no backing image"}
	if len(p.Backing) > 0 {
		planned.Tier = api.TierFull
		planned.Bytes = p.Bytes
		planned.Reason = "the data of " + strings.Join(p.Backing, ", ") + " is copied into it"
	}
	if p.live() {
		planned.Guest = p.User.Guest
		planned.Disk = p.User.Target
	}
	return planned
}

type flattenRun = kind.Run[flattenPlan]

func (k volumeFlatten) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.FlattenArgs, flattenPlan]{
		Place: func(ctx context.Context, args api.FlattenArgs) (string, error) {
			return k.Locking().HomeOf(ctx, args.Volume), nil // that host has the guest's secrets and backing files
		},
		Plan:      k.Plan,
		Explain:   k.Explain,
		Work:      k.work,
		Judge:     k.judge,
		Unplanned: func(args api.FlattenArgs) flattenPlan { return flattenPlan{FlattenArgs: args} },
		Result:    k.result,
	})
}

func (k volumeFlatten) work(plan flattenPlan) kind.Work[flattenPlan] {
	work := kind.Job(k.Jobs, k.start, k.finish)
	work.Status = k.jobStatus
	if plan.live() {
		work.Status = k.pullStatus
		work.Cancel = k.abortPull
	}
	if !plan.copies() {
		work.Status = nil
	}
	return work
}

func (k volumeFlatten) Plan(ctx context.Context, args api.FlattenArgs) (command.Plan, error) {
	volume, lookupErr := k.Engine.Lookup(ctx, args.Volume)
	if err := refuse.InvalidBandwidth(args.Bandwidth); err != nil {
		return command.Plan{}, err
	}
	if lookupErr != nil {
		return command.Plan{}, lookupErr
	}
	user, err := k.GuestDisks().UserOf(volume)
	if err != nil {
		return command.Plan{}, err
	}
	isBackfill := command.IsPartOf(ctx, model.BackfillImport, model.BackfillRestore)
	if user == nil && isBackfill { // the copy of an idle volume would keep its guest from starting
		return command.Plan{}, refuse.InUse("no guest runs with %s on %s", volume.Name(), k.Host)
	}

	args.Volume = volume.Name()
	plan := flattenPlan{
		FlattenArgs: args,
		ID:          volume.ID,
		Old:         volume.Size,
		User:        user,
		Protected:   len(backingTags(volume)) > 0,
		Recorded:    true,
	}
	plan.Backup, _ = volume.HasTagOf(model.TagRestoringBackup)
	content, err := k.flattenable(ctx, plan, volume)
	mayNeedStop := plan.live() && api.KindOf(err) == api.KindUnsupported
	if mayNeedStop && command.AssumesStop(ctx) {
		return k.planAsStopped(ctx, plan, volume, err)
	}
	if err != nil {
		return command.Plan{}, err
	}
	if !plan.live() {
		if err := k.checkIdle(ctx, volume, content); err != nil {
			return command.Plan{}, err
		}
	}

	if err := k.planWork(ctx, &plan, content); err != nil {
		return command.Plan{}, err
	}

	targets := []command.Target{command.VolumeTarget(volume, false)}
	var mustStop string
	if plan.live() {
		mustStop, err = k.checkPull(ctx, plan, content)
		if err != nil {
			return command.Plan{}, err
		}
		guest, err := k.Local().RunningWith(user.Guest, volume)
		if err != nil {
			return command.Plan{}, err
		}
		plan.PID = guest.PID
		targets = append(targets, command.GuestTarget(user.UUID, user.Guest))
	}
	rows := []api.PlannedVolume{plan.describe()}
	return command.Plan{
		Targets: targets, Record: plan, Volumes: rows, Backend: plan.copies(), Once: true, Stop: command.RequiredStop{Guest: mustStop},
	}, nil
}

// planAsStopped is the preview for a volume that cannot be flattened while its guest runs. It returns that refusal unless stopping the
// guest would suffice.
func (k volumeFlatten) planAsStopped(ctx context.Context, plan flattenPlan, volume model.Volume, refusal error) (command.Plan, error) {
	stop := command.RequiredStop{Guest: plan.User.Guest, Obstacle: refusal}
	user := *plan.User
	plan.User = nil
	content, err := k.flattenable(ctx, plan, volume)
	if err != nil {
		return command.Plan{}, refusal
	}
	content.Backing, err = k.backingOnceStopped(ctx, user, content)
	if err != nil || content.Check(storage.Flatten) != nil || k.checkReadable(ctx, content) != nil {
		return command.Plan{}, refusal
	}
	if err := k.planWork(ctx, &plan, content); err != nil {
		return command.Plan{}, err
	}
	targets := []command.Target{command.VolumeTarget(volume, false)}
	return command.Plan{Targets: targets, Record: plan, Volumes: []api.PlannedVolume{plan.describe()}, Stop: stop}, nil
}

// backingOnceStopped returns the chain below a volume by its guest's definition, or else by the headers.
func (k volumeFlatten) backingOnceStopped(ctx context.Context, user guestdisk.User, content storage.Volume) ([]storage.Layer, error) {
	defined, err := k.Local().Defined(user.Guest)
	if err != nil {
		return nil, err
	}
	disk := domain.Disk{Source: domain.Source{Path: content.Image.Path, Format: content.Image.Format}}
	for _, declared := range cmp.Or(defined, &domain.Domain{}).Disks {
		if k.Local().ImageName(declared.Source) == content.Name() {
			disk = declared
		}
	}
	layers, err := k.Engine.Chain(ctx, disk)
	if err != nil {
		return nil, err
	}
	return layers[1:], nil
}

// planWork plans the copy or, if the volume needs none, the correction of the definitions.
func (k volumeFlatten) planWork(ctx context.Context, plan *flattenPlan, content storage.Volume) error {
	if needsCopy(content) {
		return k.planCopy(ctx, plan, content)
	}
	plan.Stale = k.declaredBacking(content)
	return nil
}

// checkPull refuses a block pull that could crash the guest. For a preview, it returns the name of that guest instead.
func (k volumeFlatten) checkPull(ctx context.Context, plan flattenPlan, content storage.Volume) (mustStop string, err error) {
	if !needsCopy(content) {
		return "", nil
	}
	err = k.Images.CheckPull(ctx, content.Image.Header.Options)
	if errors.Is(err, qemuimg.ErrPullCrashes) {
		if command.AssumesStop(ctx) {
			return plan.User.Guest, nil
		}
		return "", refuse.InUse("cannot flatten %s while guest %s runs on %s: %v; "+
			"stop the guest first, or migrate it to a host with a later QEMU",
			plan.Volume, plan.User.Guest, k.Host, err)
	}
	return "", err
}

// checkIdle returns nil if this host can lock a volume that no guest runs with here, and a job can read its chain.
func (k volumeFlatten) checkIdle(ctx context.Context, volume model.Volume, content storage.Volume) error {
	refusal := k.Engine.Free(ctx, activation.Owner{}, volume, model.RoleWritable)
	if err := k.Locking().UnlessRetained(ctx, volume, refusal); err != nil {
		return err
	}
	return k.checkReadable(ctx, content)
}

// planCopy stores the chain in the plan, and checks that the VG has room for its data.
func (k volumeFlatten) planCopy(ctx context.Context, plan *flattenPlan, content storage.Volume) error {
	header := content.Image.Header
	plan.Backing = layerNames(content.Backing)
	plan.Linked = header.Backing != ""
	plan.Bytes = k.backingData(ctx, content)
	plan.Link = api.Image{Path: header.Backing, Format: header.BackingFormat}
	if plan.Link.Format == "" && len(content.Backing) > 0 {
		plan.Link.Format = content.Backing[0].Format
	}
	return k.checkRoom(ctx, *plan, content)
}
