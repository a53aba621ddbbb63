package rpc

import (
	"context"

	"github.com/digitalocean/go-libvirt"
)

// Migratable returns the XML that a migration sends, of the running guest or of its definition. It includes secrets.
func (v *Virt) Migratable(ctx context.Context, uuid string, where Where) ([]byte, error) {
	flags := libvirt.DomainXMLMigratable | libvirt.DomainXMLSecure
	if where == InDefinition {
		flags |= libvirt.DomainXMLInactive
	}
	return v.document(ctx, "read the XML of the guest", uuid, writeSockets, flags)
}

// Relocate changes the locations of disks and backing images in a domain document, and preserves everything else.
// newPath returns "" for an image that stays.
func Relocate(doc []byte, newPath func(DiskSource) string) ([]byte, error) {
	tree, err := parseXML(doc)
	if err != nil {
		return nil, err
	}
	for _, source := range tree.FindElements("domain/devices/disk//source[namespace-prefix()='']") {
		if path := newPath(locationOf(source)); path != "" {
			setLocation(source, DiskSource{Path: path})
		}
	}
	return tree.WriteToBytes()
}
