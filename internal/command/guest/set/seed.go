package set

import (
	"context"
	"errors"
	"slices"
	"uuid"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/seed"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain"
)

// reseedPlan is the stored plan for a new content of the seed. Its confidential texts are redacted.
type reseedPlan struct {
	api.SeedChange
	Volume command.Target `json:"volume"`
	// Instance is the new instance ID, without which cloud-init would ignore the change.
	Instance string `json:"instance"`
}

// planReseed plans nothing if the seed already has the content.
func (k guestSet) planReseed(ctx context.Context, plan *setPlan, guest lookup.Guest, change api.SeedChange) error {
	now, err := k.editable(ctx, guest, setPlan{Guest: guest.Name, UUID: guest.UUID})
	if err != nil {
		return err
	}
	volume, err := k.seedVolume(ctx, now.Domain)
	if err != nil {
		return err
	}
	_, differs, err := k.changedSeed(ctx, volume, change)
	if err != nil || !differs {
		return err
	}

	plan.Seed = &reseedPlan{SeedChange: change, Volume: deps.VolumeTarget(volume, false), Instance: uuid.NewV4().String()}
	plan.Changes = append(plan.Changes, "cloud-init seed: "+api.SeedEffect)
	return nil
}

// seedVolume returns the seed of a guest, if it can be overwritten. Only a raw image has no metadata that QEMU caches.
func (k guestSet) seedVolume(ctx context.Context, dom *domain.Domain) (model.Volume, error) {
	index := slices.IndexFunc(dom.Disks, func(disk domain.Disk) bool { return disk.Serial == seed.Serial })
	if index < 0 {
		return model.Volume{}, deps.Unsupported("it has no cloud-init seed; only a new guest gets one")
	}
	disk := dom.Disks[index]
	volume, managed, err := k.VolumeOf(ctx, dom, disk)
	if err != nil {
		return model.Volume{}, err
	}
	if managed && deps.FormatOf(disk.Source) != deps.FormatRaw {
		return model.Volume{}, deps.Unsupported("its seed is not raw; convert it with %s",
			api.Advise("virtlvm guest move %s --disk %s --to-vg %s --name %s-raw --to-format raw", dom.Name, disk.Target, volume.VG, volume.LV))
	}
	isPlainRaw := deps.FormatOf(disk.Source) == deps.FormatRaw && disk.Source.Encryption == nil
	if !managed || !isPlainRaw || volume.Template() {
		return model.Volume{}, deps.Unsupported("its seed is not a raw volume of its own; move it with %s",
			api.Advise("virtlvm guest move %s --disk %s --to-vg VG --to-format raw", dom.Name, disk.Target))
	}

	content, err := k.Describe(ctx, volume, deps.FormatRaw, storage.Write|storage.Attach)
	if err != nil {
		return model.Volume{}, err
	}
	for _, use := range content.Uses {
		if use.UUID != dom.UUID && use.Part == api.PartDisk {
			return model.Volume{}, deps.InUse("its seed %s %s; detach it there first", volume.Name(), storage.Describe(use))
		}
	}
	return volume, deps.CheckCurrent(volume)
}

func (k guestSet) readSeed(ctx context.Context, volume model.Volume) (seed.Content, error) {
	read := k.Engine.Readers(ctx, k.Resolver.Root, volume.VG)(volume.LV)
	image, err := read(storage.Range{Length: seed.Size})
	if err != nil {
		return seed.Content{}, err
	}
	return seed.Parse(image)
}

// changedSeed returns the content of a seed after a change. It refuses a volume on which the guest has stored something else.
func (k guestSet) changedSeed(ctx context.Context, volume model.Volume, change api.SeedChange) (_ seed.Content, differs bool, _ error) {
	before, err := k.readSeed(ctx, volume)
	isDamaged := errors.Is(err, seed.ErrDamaged)
	if err != nil && !isDamaged {
		return seed.Content{}, false, deps.BadRequest("cannot read %s: %v", volume.Name(), err)
	}
	replacesAll := change.SSHKeys != nil && change.UserData != nil && change.NetworkConfig != nil
	if isDamaged && !replacesAll {
		return seed.Content{}, false, deps.BadRequest("%s: %v; specify all of --ssh-key, --user-data and --network-config", volume.Name(), err)
	}

	after, err := withChange(ctx, before, change)
	if err != nil {
		return seed.Content{}, false, err
	}
	return after, isDamaged || !after.SameData(before), nil
}

func withChange(ctx context.Context, content seed.Content, change api.SeedChange) (seed.Content, error) {
	if change.SSHKeys != nil {
		content.SSHKeys = *change.SSHKeys
	}
	var err error
	content.UserData, err = changedText(ctx, api.ArgUserData, content.UserData, change.UserData)
	if err != nil {
		return seed.Content{}, err
	}
	content.NetworkConfig, err = changedText(ctx, api.ArgNetworkConfig, content.NetworkConfig, change.NetworkConfig)
	if err != nil {
		return seed.Content{}, err
	}
	if err := changedParts(content, change).Check(); err != nil {
		return seed.Content{}, deps.BadRequest("%v", err)
	}
	return content, nil
}

// changedParts omits what the seed already has. An earlier release may have accepted what this one refuses.
func changedParts(content seed.Content, change api.SeedChange) seed.Content {
	if change.UserData == nil {
		content.UserData = ""
	}
	if change.NetworkConfig == nil {
		content.NetworkConfig = ""
	}
	return content
}

// changedText returns the value of a confidential argument, or the present text if it is omitted.
func changedText(ctx context.Context, name, present string, redacted *string) (string, error) {
	if redacted == nil {
		return present, nil
	}
	text, available := command.Confidential(ctx, name)
	if !available && *redacted != "" {
		return "", deps.BadRequest("%s is not a string, or was lost in an interruption because it is not journalled; repeat the command", name)
	}
	return text, nil
}

// writeSeed applies the change to what the seed contains once its volume is locked.
func (k guestSet) writeSeed(ctx context.Context, cmd command.Command, plan setPlan) error {
	if plan.Seed == nil {
		return nil
	}
	work := activation.Work{Key: cmd.Key, Guest: plan.UUID}
	volume, err := deps.AcquirePlanned(ctx, k.Engine, work, plan.Seed.Volume.Name, plan.Seed.Volume.Volume, model.RoleWritable)
	if err != nil {
		return err
	}
	if err := deps.CheckCurrent(volume); err != nil {
		return err
	}

	content, _, err := k.changedSeed(ctx, volume, plan.Seed.SeedChange)
	if err != nil {
		return err
	}
	content.Identity = seed.Identity{UUID: plan.Seed.Instance, Name: plan.Guest}
	return seed.Write(ctx, k.Resolver.Root+deps.Device(volume.Name()), content)
}

// confirmSeed verifies that Start has written the seed, if the plan has one.
func (k guestSet) confirmSeed(ctx context.Context, plan setPlan) error {
	if plan.Seed == nil {
		return nil
	}
	volume, err := deps.LookupPlanned(ctx, k.Engine, plan.Seed.Volume.Name, plan.Seed.Volume.Volume)
	if err != nil {
		return err
	}
	content, err := k.readSeed(ctx, volume)
	if err != nil {
		return err
	}
	if content.UUID != plan.Seed.Instance {
		return errors.New("the command was interrupted; repeat it")
	}
	return nil
}

// seedError drops the kind of an error, because Finish could not write the seed if it were repeated.
func seedError(guest string, err error) error {
	return errors.New("cannot write its cloud-init seed: " + withoutPrefix(guest, err))
}
