package rpc

import (
	"cmp"
	"context"
	"fmt"

	"github.com/digitalocean/go-libvirt"

	"virtlvm/internal/api"
)

// Passphrase returns the value of a disk's secret. It must never be logged, journalled or put on a command line.
// libvirt's API does not return a private secret; that is read from libvirt's files, which only root can open.
func (v *Virt) Passphrase(ctx context.Context, e api.Encryption) ([]byte, error) {
	what := "read the secret " + cmp.Or(e.UUID, e.Usage)
	a, err := call(ctx, v, what, writeSockets, func(l *libvirt.Libvirt) (secretValue, error) {
		secret, err := findSecret(l, e)
		if err != nil {
			return secretValue{}, err
		}
		value, err := l.SecretGetValue(secret, 0)
		if hasCode(err, libvirt.ErrInvalidSecret) {
			return secretValue{private: uuidText(secret.UUID)}, nil
		}
		return secretValue{value: value}, err
	})
	if a.private == "" {
		return a.value, err
	}
	if a.value, err = (secretFiles{unseal: unseal}).read(ctx, a.private); err != nil {
		return nil, api.Errorf(api.KindUnsupported, "cannot %s: it is private, and %v; undefine it, and define it again with private='no'", what, err)
	}
	return a.value, nil
}

// SecretUUID returns the UUID of a disk's secret, or an error if this host does not have it.
func (v *Virt) SecretUUID(ctx context.Context, e api.Encryption) (string, error) {
	return call(ctx, v, "find the secret "+cmp.Or(e.UUID, e.Usage), readSockets, func(l *libvirt.Libvirt) (string, error) {
		secret, err := findSecret(l, e)
		return uuidText(secret.UUID), err
	})
}

func findSecret(l *libvirt.Libvirt, e api.Encryption) (libvirt.Secret, error) {
	if e.UUID == "" {
		return l.SecretLookupByUsage(int32(libvirt.SecretUsageTypeVolume), e.Usage)
	}
	id, err := parseUUID("find the secret", e.UUID)
	if err != nil {
		return libvirt.Secret{}, err
	}
	return l.SecretLookupByUUID(id)
}

func uuidText(id libvirt.UUID) string {
	return fmt.Sprintf("%x-%x-%x-%x-%x", id[:4], id[4:6], id[6:8], id[8:10], id[10:])
}
