package volume

import (
	"cmp"
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/domain"
)

// followsOwner reports whether the disks of a guest decide about the encryption of the new volume.
func followsOwner(args api.CreateArgs) bool {
	hasGuest := args.Owner != "" && args.Owner != model.DiskIndependent
	return hasGuest && args.Encrypting == api.Encrypting{}
}

// Place selects the host that was asked, unless the volume needs the definition and the secrets of its guest.
func (k volumeCreate) Place(ctx context.Context, args api.CreateArgs) (string, error) {
	if !followsOwner(args) || checkOwner(args.Owner, args.Label) != nil { // Plan reports an invalid one
		return "", nil
	}
	guest, err := k.Lookup().Identify(ctx, lookup.Query{UUID: args.Owner})
	if inventory.IsGone(err) || guest.Host == k.Host { // a disk can precede its guest
		return "", nil
	}
	if err != nil {
		return "", err
	}
	return guest.Host, nil
}

// planEncryption sets the plan's Secret if the volume is to be encrypted, and the format that this implies.
func (k volumeCreate) planEncryption(ctx context.Context, plan *createPlan) error {
	owner, err := k.ownerConfigurations(plan.CreateArgs)
	if err != nil {
		return err
	}
	plan.Secret, err = k.DiskSecrets().NewDiskSecret(ctx, plan.Encrypting, owner...)
	if err != nil || plan.Secret == "" {
		return err
	}

	plan.Format = cmp.Or(plan.Format, storage.Qcow2)
	if plan.Format != storage.Raw {
		return nil
	}
	if len(owner) > 0 {
		return refuse.BadRequest("its guest is encrypted, so %s must be qcow2; omit the format, or specify --unencrypted", plan.Volume)
	}
	return refuse.BadRequest("an encrypted volume must be qcow2; omit the format or --secret")
}

// ownerConfigurations returns the definition and the live configuration of the guest whose encryption the volume follows.
func (k volumeCreate) ownerConfigurations(args api.CreateArgs) ([]*domain.Domain, error) {
	if !followsOwner(args) {
		return nil, nil
	}
	defined, err := k.Local().Definition("", args.Owner)
	if err != nil || defined == nil {
		return nil, err
	}
	current, _, err := k.Local().Find(defined.Name)
	return []*domain.Domain{defined, current}, err
}

// image describes the format and the encryption of the new volume.
func (p createPlan) image() storage.Layer {
	layer := storage.Layer{Image: api.Image{Format: p.Format}}
	if p.Secret != "" {
		layer.Encryption = api.Encryption{Format: storage.LUKS, UUID: p.Secret}
	}
	return layer
}
