package guest

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/deps"
)

// matchEncryption compares the encryption of a disk with that of the guest's other disks. If they name its secret by usage, so does
// the disk, because the UUID of such a secret can differ between hosts.
func (k guestAttach) matchEncryption(ctx context.Context, p *attachPlan, s subject) error {
	secret, encrypted := deps.GuestSecret(s.defined, s.running)
	if !encrypted || p.CDROM {
		return nil
	}
	if p.Secret == "" && !p.ReadOnly {
		api.Warn(ctx, api.WarnProtection, "", "unlike other disks of guest %s, %s is not encrypted", p.Guest, p.Volume)
	}
	if p.Secret == "" || secret.UUID != "" {
		return nil
	}

	uuid, err := k.Virt.SecretUUID(ctx, secret)
	if deps.IsNotFound(err) {
		return nil
	}
	if uuid == p.Secret {
		p.SecretUsage = secret.Usage
	}
	return err
}
