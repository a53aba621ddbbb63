package deps

import (
	"context"
	"uuid"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/domain"
)

// GuestSecret returns the secret of the first encrypted disk in some configurations of a guest, which may be nil.
func GuestSecret(configurations ...*domain.Domain) (secret api.Encryption, encrypted bool) {
	for _, dom := range configurations {
		if dom == nil {
			continue
		}
		for _, disk := range dom.Disks {
			if disk.Device != "disk" {
				continue
			}
			for _, source := range append([]domain.Source{disk.Source}, disk.Backing...) {
				if e := source.Encryption; e != nil && len(e.Secrets) > 0 {
					return api.Encryption{UUID: e.Secrets[0].UUID, Usage: e.Secrets[0].Usage}, true
				}
			}
		}
	}
	return api.Encryption{}, false
}

// NewDiskSecret returns the UUID of the secret for a new disk, or "" if it is not to be encrypted. Unless the request decides that,
// the configurations of its guest do.
func NewDiskSecret(ctx context.Context, d Deps, request api.Encrypting, configurations ...*domain.Domain) (string, error) {
	switch {
	case request.Unencrypted && request.Secret != "":
		return "", BadRequest("--secret and --unencrypted cannot be used together")
	case request.Unencrypted:
		return "", nil
	case request.Secret != "":
		if _, err := uuid.Parse(request.Secret); err != nil {
			return "", BadRequest("invalid secret %.60q; specify a UUID from 'virsh secret-list'", request.Secret)
		}
		return usableSecret(ctx, d, api.Encryption{UUID: request.Secret}, "see 'virsh secret-define'")
	}

	secret, encrypted := GuestSecret(configurations...)
	if !encrypted {
		return "", nil
	}
	return usableSecret(ctx, d, secret, "the guest's other disks use it, so define it there, or specify --secret or --unencrypted")
}

// usableSecret returns the UUID of a secret whose value this host can read.
func usableSecret(ctx context.Context, d Deps, secret api.Encryption, remedy string) (string, error) {
	id, err := d.Virt.SecretUUID(ctx, secret)
	if err == nil {
		_, err = d.Virt.Passphrase(ctx, secret)
	}
	if err != nil {
		return "", api.Errorf(api.KindOf(err), "the new disk is to be encrypted, and %s %v; %s", d.Host, err, remedy)
	}
	return id, nil
}
