package virt

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"

	"github.com/digitalocean/go-libvirt"

	"virtlvm/internal/api"
)

// secretDir is where libvirt stores persistent secrets.
const secretDir = "/etc/libvirt/secrets" //nolint:gosec // a directory

// Passphrase returns the value of a disk's secret. It must never be logged, journalled or put on a command line.
// libvirt's API does not return a private secret; that is read from libvirt's file, which only root can open.
func (v *Virt) Passphrase(ctx context.Context, e api.Encryption) ([]byte, error) {
	return call(ctx, v, "read the secret "+cmp.Or(e.UUID, e.Usage), writeSockets, func(l *libvirt.Libvirt) ([]byte, error) {
		secret, err := findSecret(l, e)
		if err != nil {
			return nil, err
		}
		value, err := l.SecretGetValue(secret, 0)
		if err == nil {
			return value, nil
		}
		text, fileErr := os.ReadFile(filepath.Join(secretDir, uuidText(secret.UUID)+".base64"))
		if fileErr != nil {
			return nil, err
		}
		return base64.StdEncoding.DecodeString(string(text))
	})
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
