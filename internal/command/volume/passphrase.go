package volume

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/storage"
)

// passphrase returns the key that qemu-img needs to change an encrypted qcow2 image, and nil for any other image.
// verb names the change in an error.
func passphrase(ctx context.Context, d deps.Deps, content storage.Volume, verb string) ([]byte, error) {
	if content.Image.Format != storage.Qcow2 || !content.Image.Encrypted() {
		return nil, nil
	}
	encryption := content.Image.Encryption
	if secretOf(encryption) == "" {
		return nil, refuse.Unsupported("%s is encrypted, and its secret is unknown; attach it to a guest with --secret first", content.Name())
	}

	key, err := d.Virt.Passphrase(ctx, encryption)
	if err != nil {
		return nil, api.Errorf(api.KindOf(err),
			"%s is encrypted, and %s %v; select a host that has the secret with --host, or %s it while its guest runs",
			content.Name(), d.Host, err, verb)
	}
	return key, nil
}

// secretOf identifies the libvirt secret of an image, which a definition names by UUID or by usage. It is "" if there is none.
func secretOf(encryption api.Encryption) string { return encryption.UUID + encryption.Usage }
