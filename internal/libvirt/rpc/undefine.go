package rpc

import (
	"context"
	"strings"

	"github.com/digitalocean/go-libvirt"

	"virtlvm/internal/api"
)

// Active reports whether a guest is running. Unlike the status file, it also covers a start that is in progress.
func (v *Virt) Active(ctx context.Context, uuid string) (bool, error) {
	return ask(ctx, v, "query the state of the guest", uuid, readSockets, func(l *libvirt.Libvirt, dom libvirt.Domain) (bool, error) {
		active, err := l.DomainIsActive(dom)
		return active != 0, err
	})
}

// Undefine removes the definition of a stopped guest and keeps its NVRAM and TPM state. An unknown guest is not an
// error. A running guest remains defined, and the error is api.KindInUse.
func (v *Virt) Undefine(ctx context.Context, uuid string) error { return v.undefine(ctx, uuid, 0) }

// Purge is Undefine that also removes the managed-save image, and libvirt's metadata of snapshots and checkpoints.
func (v *Virt) Purge(ctx context.Context, uuid string) error {
	return v.undefine(ctx, uuid, libvirt.DomainUndefineManagedSave|libvirt.DomainUndefineSnapshotsMetadata|libvirt.DomainUndefineCheckpointsMetadata)
}

func (v *Virt) undefine(ctx context.Context, uuid string, flags libvirt.DomainUndefineFlagsValues) error {
	err := tell(ctx, v, "undefine the guest", uuid, func(l *libvirt.Libvirt, dom libvirt.Domain) error {
		doc, err := l.DomainGetXMLDesc(dom, libvirt.DomainXMLInactive|libvirt.DomainXMLSecure)
		if err != nil {
			return err
		}
		active, err := l.DomainIsActive(dom)
		if err != nil {
			return err
		}
		if active == 0 {
			if err := l.DomainUndefineFlags(dom, flags|keepingState(doc)); err != nil {
				return err
			}
			if active, err = l.DomainIsActive(dom); err != nil || active == 0 {
				return err
			}
		}
		// A concurrent start may have left the guest transient, and libvirt deletes the TPM state of a transient
		// guest when it stops.
		if _, err := l.DomainDefineXML(doc); err != nil {
			return err
		}
		return api.Errorf(api.KindInUse, "cannot undefine guest %s: it has been started", dom.Name)
	})
	if api.KindOf(err) == api.KindNotFound {
		return nil
	}
	return err
}

// keepingState returns the flags that keep the NVRAM and TPM state of a definition. libvirt logs an error for the latter.
func keepingState(doc string) libvirt.DomainUndefineFlagsValues {
	if strings.Contains(doc, "<tpm") {
		return libvirt.DomainUndefineKeepNvram | libvirt.DomainUndefineKeepTpm
	}
	return libvirt.DomainUndefineKeepNvram
}
