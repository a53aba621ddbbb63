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
	"virtlvm/internal/command/shared/guestdisk"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/provision"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/seed"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain"
)

// reseedPlan is the stored plan for a new content of the seed. Its confidential texts are redacted.
type reseedPlan struct {
	api.SeedChange
	Volume command.Target `json:"volume"`
	// Instance identifies the change. With user-data it becomes the instance ID, and otherwise the revision of the changed parts.
	Instance string `json:"instance"`
	// Addresses, if set, replaces the network-config.
	Addresses *provision.AddressPlan `json:"addresses,omitempty"`

	previous string // the summary of the addresses before the change, for Explain
}

// renews reports whether cloud-init is to treat the guest as a new machine.
func (p reseedPlan) renews() bool { return p.UserData != nil }

// onlyFollows reports whether the seed changes only because the interfaces do.
func (p reseedPlan) onlyFollows() bool { return p.SeedChange == api.SeedChange{} }

func (p reseedPlan) effect() string {
	if p.renews() {
		return api.SeedEffect
	}
	return api.SeedUpdateEffect
}

func (p reseedPlan) describe(d *command.Description, guest command.Object) {
	d.Change(guest, "cloud-init seed", "the present one", "a new one").Detail = p.effect()
	if p.Addresses != nil {
		d.Change(guest, "addresses", p.previous, p.Addresses.Summary)
	}
	if p.renews() {
		d.Lose(guest, "its SSH host keys, and whatever the user-data formats or overwrites")
	}
}

// planReseed plans nothing if the seed already has the content. It needs the planned changes of the interfaces.
func (k guestSet) planReseed(ctx context.Context, plan *setPlan, guest lookup.Guest, change api.SeedChange) error {
	now, err := k.editable(ctx, guest, setPlan{Guest: guest.Name, UUID: guest.UUID})
	if err != nil {
		return err
	}
	volume, err := k.seedVolume(ctx, now.Domain)
	if err != nil {
		return err
	}
	before, isDamaged, err := k.presentSeed(ctx, volume, change)
	if err != nil {
		return err
	}

	reseed := &reseedPlan{SeedChange: change, Volume: command.VolumeTarget(volume, false), Instance: uuid.NewV4().String()}
	reseed.previous = provision.AddressingOf(before.Addresses()...).Summary()
	reseed.Addresses, err = k.planAddresses(ctx, *plan, now.XML, before, change)
	if err != nil {
		return err
	}
	after, err := reseed.appliedTo(ctx, before)
	if err != nil {
		return err
	}
	if after.SameData(before) && !isDamaged {
		return nil
	}

	if err := reseed.checkTakesEffect(ctx, guest.Name, provision.UpdateObstacle(before, now.XML)); err != nil {
		return err
	}
	if after.NetworkConfig == before.NetworkConfig {
		reseed.Addresses = nil
	}
	if reseed.Addresses != nil {
		plan.Changes = append(plan.Changes, "addresses: "+reseed.Addresses.Summary)
	}
	plan.Seed = reseed
	plan.Changes = append(plan.Changes, "cloud-init seed: "+reseed.effect())
	return nil
}

// checkTakesEffect refuses a change that the guest may ignore because of an obstacle. A change of its interfaces is not refused.
func (p reseedPlan) checkTakesEffect(ctx context.Context, guest, obstacle string) error {
	if obstacle == "" || p.renews() {
		return nil
	}
	if p.onlyFollows() {
		api.Warn(ctx, api.WarnOther, "", "guest %s ignores the new addresses in its seed if it has booted before, because %s; "+
			"change them inside the guest", guest, obstacle)
		return nil
	}
	return refuse.Unsupported("it would ignore new keys and addresses in its seed, because %s; change them inside the guest, "+
		"or add --user-data to repeat its first boot", obstacle)
}

// followInterfaces keeps the addresses in the seed with their interfaces. A seed that cannot follow does not stop the command.
func (k guestSet) followInterfaces(ctx context.Context, plan *setPlan, guest lookup.Guest) error {
	if len(plan.changedMACs()) == 0 {
		return nil
	}
	dom, err := k.Local().Definition(guest.Name, guest.UUID)
	if err != nil || dom == nil || !slices.ContainsFunc(dom.Disks, isSeed) {
		return err
	}
	err = k.planReseed(ctx, plan, guest, api.SeedChange{})
	isRefused := api.KindOf(err) == api.KindUnsupported || api.KindOf(err) == api.KindBadRequest
	if isRefused {
		api.Warn(ctx, api.WarnOther, "", "any address from --ip stays with the previous MAC address of guest %s: %v", guest.Name, err)
		return nil
	}
	return err
}

func isSeed(disk domain.Disk) bool { return disk.Serial == seed.Serial }

// seedVolume returns the seed of a guest, if it can be overwritten. Only a raw image has no metadata that QEMU caches.
func (k guestSet) seedVolume(ctx context.Context, dom *domain.Domain) (model.Volume, error) {
	index := slices.IndexFunc(dom.Disks, isSeed)
	if index < 0 {
		return model.Volume{}, refuse.Unsupported("it has no cloud-init seed; only a new guest gets one")
	}
	disk := dom.Disks[index]
	volume, managed, err := k.GuestDisks().VolumeOf(ctx, dom, disk)
	if err != nil {
		return model.Volume{}, err
	}
	if managed && guestdisk.FormatOf(disk.Source) != storage.Raw {
		return model.Volume{}, refuse.Unsupported("its seed is not raw; convert it with %s",
			api.Advise("virtlvm guest move %s --disk %s --to-vg %s --name %s-raw --to-format raw",
				dom.Name, disk.Target, volume.VG, volume.LV))
	}
	isPlainRaw := guestdisk.FormatOf(disk.Source) == storage.Raw && disk.Source.Encryption == nil
	if !managed || !isPlainRaw || volume.Template() {
		return model.Volume{}, refuse.Unsupported("its seed is not a raw volume of its own; move it with %s",
			api.Advise("virtlvm guest move %s --disk %s --to-vg VG --to-format raw", dom.Name, disk.Target))
	}

	content, err := k.Sources().Describe(ctx, volume, storage.Raw, storage.Write|storage.Attach)
	if err != nil {
		return model.Volume{}, err
	}
	for _, use := range content.Uses {
		if use.UUID != dom.UUID && use.Part == api.PartDisk {
			return model.Volume{}, refuse.InUse("its seed %s %s; detach it there first", volume.Name(), storage.Describe(use))
		}
	}
	return volume, managedlv.CheckCurrent(volume)
}

// presentSeed returns the content of a seed, or none for a damaged one that a change replaces whole. It refuses a volume on which
// the guest has stored something else.
func (k guestSet) presentSeed(ctx context.Context, volume model.Volume, change api.SeedChange) (_ seed.Content, isDamaged bool, _ error) {
	content, err := k.ReadSeed(ctx, volume.Name())
	isDamaged = errors.Is(err, seed.ErrDamaged)
	if err != nil && !isDamaged {
		return seed.Content{}, false, refuse.BadRequest("cannot read %s: %v", volume.Name(), err)
	}
	replacesNetwork := change.NetworkConfig != nil || change.IPs != nil
	replacesAll := change.SSHKeys != nil && change.UserData != nil && replacesNetwork
	if isDamaged && !replacesAll {
		return seed.Content{}, false, refuse.BadRequest("%s: %v; specify all of --ssh-key, --user-data and --network-config",
			volume.Name(), err)
	}
	return content, isDamaged, nil
}

// appliedTo returns the data of a seed after the change.
func (p reseedPlan) appliedTo(ctx context.Context, content seed.Content) (seed.Content, error) {
	if p.Addresses != nil {
		content.NetworkConfig = p.Addresses.NetworkConfig
	}
	return withChange(ctx, content, p.SeedChange)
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
		return seed.Content{}, refuse.BadRequest("%v", err)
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
		return "", refuse.BadRequest("%s is not a string, or was lost in an interruption because it is not journalled; repeat the command",
			name)
	}
	return text, nil
}

// writeSeed applies the change to what the seed contains once its volume is locked.
func (k guestSet) writeSeed(ctx context.Context, cmd command.Command, plan setPlan) error {
	if plan.Seed == nil {
		return nil
	}
	work := activation.Owner{Key: cmd.Key, Guest: plan.UUID}
	volume, err := managedlv.AcquirePlanned(ctx, k.Engine, work, plan.Seed.Volume.Name, plan.Seed.Volume.Volume, model.RoleWritable)
	if err != nil {
		return err
	}
	if err := managedlv.CheckCurrent(volume); err != nil {
		return err
	}

	before, _, err := k.presentSeed(ctx, volume, plan.Seed.SeedChange)
	if err != nil {
		return err
	}
	content, err := plan.Seed.appliedTo(ctx, before)
	if err != nil {
		return err
	}
	if plan.Seed.renews() {
		content = content.Renewed(seed.Identity{UUID: plan.Seed.Instance, Name: plan.Guest})
	} else {
		content = content.Revised(before, plan.Seed.Instance)
	}
	return seed.Write(ctx, k.Resolver.Root+managedlv.Device(volume.Name()), content)
}

// ensureSeed verifies that Start has written the seed, if the plan has one. It writes a seed that only follows the interfaces, and
// so needs no confidential argument.
func (k guestSet) ensureSeed(ctx context.Context, cmd command.Command, plan setPlan) error {
	if plan.Seed == nil {
		return nil
	}
	if plan.Seed.onlyFollows() {
		return k.writeSeed(ctx, cmd, plan)
	}
	volume, err := managedlv.LookupPlanned(ctx, k.Engine, plan.Seed.Volume.Name, plan.Seed.Volume.Volume)
	if err != nil {
		return err
	}
	content, err := k.ReadSeed(ctx, volume.Name())
	if err != nil {
		return err
	}
	if !slices.Contains([]string{content.UUID, content.Revisions.Keys, content.Revisions.Network}, plan.Seed.Instance) {
		return errors.New("the command was interrupted; repeat it")
	}
	return nil
}

// seedError drops the kind of an error, because Finish could not write the seed if it were repeated.
func seedError(err error) error {
	return api.Errorf(api.KindInternal, "cannot write its cloud-init seed: %v", err)
}
