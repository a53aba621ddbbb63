package rpc

import (
	"context"

	"github.com/digitalocean/go-libvirt"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/objects"
)

// libvirt's calls that define an object also replace one. Those here look first, and fail with api.KindInUse instead.

var errDefined = api.NewError(api.KindInUse, "libvirt has an object with that name or UUID already")

// checkUndefined judges the error of a lookup.
func checkUndefined(lookup error, notFound libvirt.ErrorNumber) error {
	if lookup == nil {
		return errDefined
	}
	if hasCode(lookup, notFound) {
		return nil
	}
	return lookup
}

func (v *Virt) change(ctx context.Context, what string, do func(*libvirt.Libvirt) error) error {
	_, err := call(ctx, v, what, writeSockets, func(l *libvirt.Libvirt) (api.None, error) { return api.None{}, do(l) })
	return err
}

// EphemeralSecrets lists the secrets that libvirt keeps only in memory.
func (v *Virt) EphemeralSecrets(ctx context.Context) ([]objects.Secret, error) {
	return call(ctx, v, "list the ephemeral secrets", readSockets, func(l *libvirt.Libvirt) ([]objects.Secret, error) {
		listed, _, err := l.ConnectListAllSecrets(1, libvirt.ConnectListSecretsEphemeral)
		if err != nil {
			return nil, err
		}
		var all []objects.Secret
		for _, one := range listed {
			text, err := l.SecretGetXMLDesc(one, 0)
			if err != nil {
				return nil, err
			}
			secret, err := objects.ParseSecret(text)
			if err != nil {
				return nil, err
			}
			all = append(all, secret)
		}
		return all, nil
	})
}

// AddSecret defines a new secret, without a value.
func (v *Virt) AddSecret(ctx context.Context, uuid, xml string) error {
	return v.change(ctx, "define secret "+uuid, func(l *libvirt.Libvirt) error {
		_, err := findSecret(l, api.Encryption{UUID: uuid})
		if err := checkUndefined(err, libvirt.ErrNoSecret); err != nil {
			return err
		}
		_, err = l.SecretDefineXML(xml, 0)
		return err
	})
}

// SetSecretValue sets the value of a secret, unless check fails. check runs at the last moment, because libvirt cannot set a value
// on condition that there is none.
func (v *Virt) SetSecretValue(ctx context.Context, uuid string, value []byte, check func() error) error {
	return v.change(ctx, "set the value of secret "+uuid, func(l *libvirt.Libvirt) error {
		secret, err := findSecret(l, api.Encryption{UUID: uuid})
		if err != nil {
			return err
		}
		if err := check(); err != nil {
			return err
		}
		return l.SecretSetValue(secret, value, 0)
	})
}

// AddFilter defines a new network filter.
func (v *Virt) AddFilter(ctx context.Context, name, xml string) error {
	return v.change(ctx, "define network filter "+name, func(l *libvirt.Libvirt) error {
		_, err := l.NwfilterLookupByName(name)
		if err := checkUndefined(err, libvirt.ErrNoNwfilter); err != nil {
			return err
		}
		_, err = l.NwfilterDefineXML(xml)
		return err
	})
}

// AddNetwork defines a new network.
func (v *Virt) AddNetwork(ctx context.Context, name, xml string) error {
	return v.change(ctx, "define network "+name, func(l *libvirt.Libvirt) error {
		_, err := l.NetworkLookupByName(name)
		if err := checkUndefined(err, libvirt.ErrNoNetwork); err != nil {
			return err
		}
		_, err = l.NetworkDefineXML(xml)
		return err
	})
}

// AutostartNetwork makes a network start with libvirt.
func (v *Virt) AutostartNetwork(ctx context.Context, name string) error {
	return v.change(ctx, "enable the autostart of network "+name, func(l *libvirt.Libvirt) error {
		network, err := l.NetworkLookupByName(name)
		if err != nil {
			return err
		}
		return l.NetworkSetAutostart(network, 1)
	})
}

// StartNetwork starts a network, unless it is active.
func (v *Virt) StartNetwork(ctx context.Context, name string) error {
	return v.patient().change(ctx, "start network "+name, func(l *libvirt.Libvirt) error {
		network, err := l.NetworkLookupByName(name)
		if err != nil {
			return err
		}
		active, err := l.NetworkIsActive(network)
		if err != nil || active == 1 {
			return err
		}
		return l.NetworkCreate(network)
	})
}
