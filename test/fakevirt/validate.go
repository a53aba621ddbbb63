package fakevirt

import (
	"errors"
	"fmt"

	"libvirt.org/go/libvirtxml"
)

// Validate returns why libvirt would refuse a definition.
func (h *Host) Validate(xml []byte) error {
	dom, err := h.o.Documents.read(string(xml))
	if err != nil {
		return err
	}
	for _, d := range disksOf(dom) {
		if d.Source == nil || d.Source.Block == nil {
			continue
		}
		if _, rejected := h.rejected.Load(d.Source.Block.Dev); rejected {
			return fmt.Errorf("unsupported configuration: disk %s", d.Source.Block.Dev)
		}
	}
	return validate(dom)
}

// Reject makes Validate refuse a disk with this top image, as a rule that virtlvm does not know would.
func (h *Host) Reject(device string) { h.rejected.Store(device, true) }

// validate has those rules of libvirt 11.3 that a change of disks can break. libvirt applies them to a new definition and
// at a start, but not to its own changes at a pivot.
func validate(dom *libvirtxml.Domain) error {
	orders := map[uint]bool{}
	for _, d := range disksOf(dom) {
		if err := validateDisk(d); err != nil {
			return fmt.Errorf("unsupported configuration: %w", err)
		}
		switch {
		case d.Boot == nil:
		case dom.OS != nil && len(dom.OS.BootDevices) > 0:
			return errors.New("unsupported configuration: per-device boot elements cannot be used together with os/boot elements")
		case orders[d.Boot.Order]:
			return fmt.Errorf("unsupported configuration: boot order '%d' used for more than one device", d.Boot.Order)
		default:
			orders[d.Boot.Order] = true
		}
	}
	return nil
}

func validateDisk(d libvirtxml.DomainDisk) error {
	switch {
	case d.Driver == nil:
	case d.Device == "lun" && d.Driver.Type != "raw" && d.Driver.Type != "":
		return errors.New("disk device 'lun' must use 'raw' format")
	case d.Driver.DiscardNoUnref == "on" && d.Driver.Type != "qcow2":
		return errors.New("'discard_no_unref' only works with qcow2 disk format")
	case d.Driver.DiscardNoUnref == "on" && d.ReadOnly != nil:
		return errors.New("'discard_no_unref' is not compatible with read-only disk")
	case d.Driver.MetadataCache != nil && d.Driver.Type != "qcow2":
		return errors.New("metadata cache max size control is supported only with qcow2 images")
	}
	return nil
}
