package set

import (
	"context"
	"errors"
	"slices"

	"github.com/google/uuid"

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
func (k guestSet) planReseed(ctx context.Context, p *setPlan, g lookup.Guest, change api.SeedChange) error {
	dom, _, err := k.editable(g, false)
	if err != nil {
		return err
	}
	v, err := k.seedVolume(ctx, dom)
	if err != nil {
		return err
	}
	_, changed, err := k.changedSeed(ctx, v, change)
	if err != nil || !changed {
		return err
	}
	p.Seed = &reseedPlan{SeedChange: change, Volume: deps.VolumeTarget(v, false), Instance: uuid.NewString()}
	p.Changes = append(p.Changes, "cloud-init seed: "+api.SeedEffect)
	return nil
}

// seedVolume returns the seed of a guest, if it can be overwritten. Only a raw image has no metadata that QEMU caches.
func (k guestSet) seedVolume(ctx context.Context, dom *domain.Domain) (model.Volume, error) {
	i := slices.IndexFunc(dom.Disks, func(d domain.Disk) bool { return d.Serial == seed.Serial })
	if i < 0 {
		return model.Volume{}, deps.Unsupported("it has no cloud-init seed; only a new guest gets one")
	}
	d := dom.Disks[i]
	v, managed, err := k.VolumeOf(ctx, dom, d)
	if err != nil {
		return v, err
	}
	if !managed || deps.FormatOf(d.Source) != deps.FormatRaw || d.Source.Encryption != nil || v.Template() {
		return v, deps.Unsupported("its seed is not a raw volume of its own; "+
			"move it with 'virtlvm guest move %s --disk %s --to-vg VG --to-format raw'",
			api.Quote(dom.Name), d.Target)
	}
	content, err := k.Describe(ctx, v, deps.FormatRaw, storage.Write|storage.Attach)
	if err != nil {
		return v, err
	}
	for _, u := range content.Uses {
		if u.UUID != dom.UUID && u.Part == api.PartDisk {
			return v, deps.InUse("its seed %s %s; detach it there first", v.Name(), storage.Describe(u))
		}
	}
	return v, deps.CheckCurrent(v)
}

func (k guestSet) readSeed(ctx context.Context, v model.Volume) (seed.Content, error) {
	image, err := k.Engine.Readers(ctx, k.Resolver.Root, v.VG)(v.LV)(storage.Range{Length: seed.Size})
	if err != nil {
		return seed.Content{}, err
	}
	return seed.Parse(image)
}

// changedSeed returns the content of a seed after a change. It refuses a volume on which the guest has stored something else.
func (k guestSet) changedSeed(ctx context.Context, v model.Volume, change api.SeedChange) (c seed.Content, changed bool, _ error) {
	before, err := k.readSeed(ctx, v)
	replacesAll := change.SSHKeys != nil && change.UserData != nil && change.NetworkConfig != nil
	damaged := errors.Is(err, seed.ErrDamaged)
	if damaged && !replacesAll {
		return c, false, deps.BadRequest("%s: %v; specify all of --ssh-key, --user-data and --network-config", v.Name(), err)
	}
	if err != nil && !damaged {
		return c, false, deps.BadRequest("cannot read %s: %v", v.Name(), err)
	}
	c = before
	if change.SSHKeys != nil {
		c.SSHKeys = *change.SSHKeys
	}
	if c.UserData, err = changedText(ctx, api.ArgUserData, before.UserData, change.UserData); err != nil {
		return c, false, err
	}
	if c.NetworkConfig, err = changedText(ctx, api.ArgNetworkConfig, before.NetworkConfig, change.NetworkConfig); err != nil {
		return c, false, err
	}
	if err := c.Check(); err != nil {
		return c, false, deps.BadRequest("%v", err)
	}
	return c, damaged || !c.SameData(before), nil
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

// Start implements deps.Command. It writes the seed, because Finish lacks the confidential arguments.
func (k guestSet) Start(ctx context.Context, c command.Command, p setPlan) error {
	if p.Seed == nil || c.Rebooted {
		return nil
	}
	v, err := k.Engine.Acquire(ctx, activation.Work{Key: c.Key, Guest: p.UUID}, p.Seed.Volume.Name, model.RoleWritable)
	if err != nil {
		return err
	}
	if err := errors.Join(deps.Unreplaced(v, p.Seed.Volume.Volume), deps.CheckCurrent(v)); err != nil {
		return err
	}
	content, _, err := k.changedSeed(ctx, v, p.Seed.SeedChange)
	if err != nil {
		return err
	}
	content.Identity = seed.Identity{UUID: p.Seed.Instance, Name: p.Guest}
	return seed.Write(ctx, k.Resolver.Root+deps.Device(v.Name()), content)
}

// confirmReseed verifies that Start has written the seed, if the plan has one. began is the error of Start, if that is known.
func (k guestSet) confirmReseed(ctx context.Context, p setPlan, began error) error {
	if p.Seed == nil {
		return nil
	}
	if began != nil {
		return began
	}
	v, err := deps.LookupPlanned(ctx, k.Engine, p.Seed.Volume.Name, p.Seed.Volume.Volume)
	if err != nil {
		return err
	}
	content, err := k.readSeed(ctx, v)
	if err == nil && content.UUID != p.Seed.Instance {
		return errors.New("the command was interrupted; repeat it")
	}
	return err
}

func (guestSet) Status(context.Context, command.Command, setPlan) (command.Status, error) {
	return command.Status{Where: command.Ended}, nil
}

func (guestSet) Cancel(context.Context, command.Command) error { return nil }
