package rpc

import (
	"context"
	"errors"

	"github.com/digitalocean/go-libvirt"

	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/domainedit"
)

// EditLive makes those changes in a running guest that need no restart. It can be repeated.
func (v *Virt) EditLive(ctx context.Context, uuid string, e domainedit.Edit) error {
	return tell(ctx, v.patient(), "change the running guest", uuid, func(l *libvirt.Libvirt, dom libvirt.Domain) (failed error) {
		if e.Description != nil {
			var text libvirt.OptString
			if *e.Description != "" {
				text = append(text, *e.Description)
			}
			failed = l.DomainSetMetadata(dom, int32(libvirt.DomainMetadataDescription), text, nil, nil, libvirt.DomainAffectLive)
		}
		if e.Tags != nil {
			failed = errors.Join(failed, setTags(l, dom, *e.Tags))
		}
		for _, i := range e.Interfaces {
			failed = errors.Join(failed, editInterface(l, dom, i))
		}
		return errors.Join(failed, v.editLimits(l, dom, e.Limits))
	})
}

func setTags(l *libvirt.Libvirt, dom libvirt.Domain, tags []string) error {
	var element libvirt.OptString // none removes it
	if len(tags) > 0 {
		element = append(element, domainedit.TagsXML(tags))
	}
	prefix, namespace := libvirt.OptString{domain.TagsPrefix}, libvirt.OptString{domain.TagsNamespace}
	return l.DomainSetMetadata(dom, int32(libvirt.DomainMetadataElement), element, prefix, namespace, libvirt.DomainAffectLive)
}

func editInterface(l *libvirt.Libvirt, dom libvirt.Domain, i domainedit.Interface) error {
	// The migratable form shows an interface as it was configured, not as its network has resolved it.
	live, err := l.DomainGetXMLDesc(dom, libvirt.DomainXMLMigratable)
	if err != nil {
		return err
	}
	switch element, present, err := i.Element([]byte(live)); {
	case err != nil, !present && i.Type == "":
		return err
	case i.Remove:
		return l.DomainDetachDeviceFlags(dom, element, InGuest.flag())
	case present:
		if err := editBandwidth(l, dom, i); err != nil {
			return err
		}
		return l.DomainUpdateDeviceFlags(dom, element, libvirt.DomainDeviceModifyLive)
	default:
		return l.DomainAttachDeviceFlags(dom, element, InGuest.flag())
	}
}

// Network returns the XML of a virtual network.
func (v *Virt) Network(ctx context.Context, name string) (string, error) {
	return call(ctx, v, "read network "+name, readSockets, func(l *libvirt.Libvirt) (string, error) {
		network, err := l.NetworkLookupByName(name)
		if err != nil {
			return "", err
		}
		return l.NetworkGetXMLDesc(network, 0)
	})
}

// LibraryVersion returns the version of libvirt as major * 1,000,000 + minor * 1,000 + release.
func (v *Virt) LibraryVersion(ctx context.Context) (uint64, error) {
	return call(ctx, v, "read the version of libvirt", readSockets, (*libvirt.Libvirt).ConnectGetLibVersion)
}
