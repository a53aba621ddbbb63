package guestdisk

import (
	"context"
	"uuid"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/libvirt/domain"
)

// Secrets chooses the secrets of new disks.
type Secrets struct {
	Host string
	Virt interface {
		SecretUUID(ctx context.Context, e api.Encryption) (string, error)
		Passphrase(ctx context.Context, e api.Encryption) ([]byte, error)
	}
}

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
func (s Secrets) NewDiskSecret(ctx context.Context, request api.Encrypting, configurations ...*domain.Domain) (string, error) {
	switch {
	case request.Unencrypted && request.Secret != "":
		return "", refuse.BadRequest("--secret and --unencrypted cannot be used together")
	case request.Unencrypted:
		return "", nil
	case request.Secret != "":
		if _, err := uuid.Parse(request.Secret); err != nil {
			return "", refuse.BadRequest("invalid secret %.60q; specify a UUID from %s", request.Secret, api.Advise("virsh secret-list"))
		}
		return s.usable(ctx, api.Encryption{UUID: request.Secret}, api.Textf("see %s", api.Advise("virsh secret-define")))
	}

	secret, encrypted := GuestSecret(configurations...)
	if !encrypted {
		return "", nil
	}
	return s.usable(ctx, secret, api.Textf("the guest's other disks use it, so define it there, or specify --secret or --unencrypted"))
}

// usable returns the UUID of a secret whose value this host can read.
func (s Secrets) usable(ctx context.Context, secret api.Encryption, remedy api.Text) (string, error) {
	unusable := func(err error) error {
		return api.Errorf(api.KindOf(err), "the new disk is to be encrypted, and %s %v; %s", s.Host, err, remedy)
	}
	id, err := s.Virt.SecretUUID(ctx, secret)
	if err != nil {
		return "", unusable(err)
	}
	if _, err := s.Virt.Passphrase(ctx, secret); err != nil {
		return "", unusable(err)
	}
	return id, nil
}
