package rpc

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/digitalocean/go-libvirt"

	"virtlvm/internal/api"
)

func hasCode(err error, code libvirt.ErrorNumber) bool {
	var remote libvirt.Error
	return errors.As(err, &remote) && int64(remote.Code) == int64(code)
}

// ActiveNetworks lists the names of the running virtual networks.
func (v *Virt) ActiveNetworks(ctx context.Context) ([]string, error) {
	return call(ctx, v, "list the networks", readSockets, func(l *libvirt.Libvirt) (names []string, _ error) {
		all, _, err := l.ConnectListAllNetworks(1, libvirt.ConnectListNetworksActive)
		for _, n := range all {
			names = append(names, n.Name)
		}
		return names, err
	})
}

// ActivePools lists the names of the running storage pools.
func (v *Virt) ActivePools(ctx context.Context) ([]string, error) {
	return call(ctx, v, "list the storage pools", readSockets, func(l *libvirt.Libvirt) (names []string, _ error) {
		all, _, err := l.ConnectListAllStoragePools(1, libvirt.ConnectListStoragePoolsActive)
		for _, p := range all {
			names = append(names, p.Name)
		}
		return names, err
	})
}

// FindSecret returns the value of the secret with the given UUID or usage ID. That of a private secret comes from libvirt's files, and
// is nil if they lack it, as with an ephemeral one. The error is api.KindNotFound if the secret is undefined or has no value.
func (v *Virt) FindSecret(ctx context.Context, id string) ([]byte, error) {
	found, err := v.findValue(ctx, id)
	if found.private == "" {
		return found.value, err
	}
	value, err := secretFiles{unseal: unseal}.read(ctx, found.private)
	if err != nil {
		return nil, nil //nolint:nilerr // libvirt may still have the value
	}
	return value, nil
}

// secretValue is the value of a secret, or the UUID of a private one.
type secretValue struct {
	value   []byte
	private string
}

func (v *Virt) findValue(ctx context.Context, id string) (secretValue, error) {
	return call(ctx, v, "look up secret "+id, writeSockets, func(l *libvirt.Libvirt) (secretValue, error) {
		all, _, err := l.ConnectListAllSecrets(1, 0)
		if err != nil {
			return secretValue{}, err
		}
		for _, s := range all {
			if s.UsageID != id && !strings.EqualFold(fmt.Sprintf("%x", s.UUID[:]), strings.ReplaceAll(id, "-", "")) {
				continue
			}
			switch value, err := l.SecretGetValue(s, 0); {
			case hasCode(err, libvirt.ErrInvalidSecret):
				return secretValue{private: uuidText(s.UUID)}, nil
			case !hasCode(err, libvirt.ErrNoSecret):
				return secretValue{value: value}, err
			}
		}
		return secretValue{}, api.NewError(api.KindNotFound, "secret "+id+" is undefined or has no value")
	})
}
