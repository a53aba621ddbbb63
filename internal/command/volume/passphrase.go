package volume

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/storage"
)

// passphrase returns the key that qemu-img needs to change an encrypted qcow2 image, and nil for any other.
func passphrase(ctx context.Context, d deps.Deps, v storage.Volume, verb string) ([]byte, error) {
	e := v.Image.Encryption
	if v.Image.Format != deps.FormatQcow2 || !v.Image.Encrypted() {
		return nil, nil
	}
	if e.UUID+e.Usage == "" {
		return nil, deps.Unsupported("%s is encrypted, and its secret is unknown; attach it to a guest with --secret first", v.Name())
	}
	key, err := d.Virt.Passphrase(ctx, e)
	if err != nil {
		return nil, api.Errorf(api.KindOf(err), "%s is encrypted, and %s %v; select a host that has the secret with --host, or %s it while its guest runs", v.Name(), d.Host, err, verb)
	}
	return key, nil
}
