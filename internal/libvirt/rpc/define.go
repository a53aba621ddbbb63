package rpc

import (
	"context"

	"github.com/digitalocean/go-libvirt"

	"virtlvm/internal/libvirt/domain/domainedit"
)

// Define creates or replaces the definition of a guest. libvirt refuses a name that belongs to another UUID.
func (v *Virt) Define(ctx context.Context, xml string) error {
	_, err := call(ctx, v, "define the guest", writeSockets, func(l *libvirt.Libvirt) (libvirt.Domain, error) {
		xml, err := acceptable(l, xml)
		if err != nil {
			return libvirt.Domain{}, err
		}
		return l.DomainDefineXML(xml)
	})
	return err
}

// acceptable adapts a definition that a host with a later libvirt may have written, as during an upgrade of the distribution.
func acceptable(l *libvirt.Libvirt, xml string) (string, error) {
	version, err := l.ConnectGetLibVersion()
	if err != nil {
		return "", err
	}
	return domainedit.ForLibvirt(xml, version)
}

// Validate returns why libvirt would not define or start a guest. It changes nothing, and opens no image.
func (v *Virt) Validate(ctx context.Context, xml string) error {
	_, err := call(ctx, v.probing(), "use the resulting definition", writeSockets, func(l *libvirt.Libvirt) (string, error) {
		xml, err := acceptable(l, xml)
		if err != nil {
			return "", err
		}
		return l.ConnectDomainXMLToNative("qemu-argv", xml, 0)
	})
	return err
}

// Rename renames a stopped guest that has no managed-save image. libvirt keeps its autostart setting.
func (v *Virt) Rename(ctx context.Context, uuid, name string) error {
	return tell(ctx, v, "rename the guest", uuid, func(l *libvirt.Libvirt, dom libvirt.Domain) error {
		if dom.Name == name {
			return nil
		}
		_, err := l.DomainRename(dom, libvirt.OptString{name}, 0)
		return err
	})
}
