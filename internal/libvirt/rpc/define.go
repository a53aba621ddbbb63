package rpc

import (
	"context"

	"github.com/digitalocean/go-libvirt"
)

// Define creates or replaces the definition of a guest. libvirt refuses a name that belongs to another UUID.
func (v *Virt) Define(ctx context.Context, xml string) error {
	_, err := call(ctx, v, "define the guest", writeSockets, func(l *libvirt.Libvirt) (libvirt.Domain, error) {
		return l.DomainDefineXML(xml)
	})
	return err
}
