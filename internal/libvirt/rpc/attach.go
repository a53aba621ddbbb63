package rpc

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/domainedit"
	"virtlvm/internal/libvirt/platform"
)

// Disk is a block device as a disk of a guest.
type Disk struct {
	Device   string // its path
	Target   string // such as "vdb"; the prefix determines the bus, unless Slot has one
	Format   string // "raw", "qcow2"
	ReadOnly bool
	CDROM    bool   // it is attached as a CD drive with this medium
	Secret   string // UUID of the libvirt secret of a LUKS-encrypted image
	// SecretUsage, if set, names that secret in the XML instead.
	SecretUsage string
	// Chain is the image with its backing images. Without it, libvirt reads them from the headers.
	Chain []api.Image
	Cache int64 // see domainedit.MetadataCache
	// Version2 is set if the chain contains a qcow2 image of version 2.
	Version2 bool
	Slot     domainedit.Slot
	// Risk withholds discard settings.
	Risk platform.DiscardRisk
}

// Where selects what a device change applies to.
type Where string

// To the running guest, or to its definition.
const (
	InGuest      Where = "live"
	InDefinition Where = "config"
)

func (w Where) xmlFlags() libvirt.DomainXMLFlags {
	if w == InDefinition {
		return libvirt.DomainXMLInactive
	}
	return 0
}

func (w Where) flag() uint32 {
	if w == InDefinition {
		return uint32(libvirt.DomainDeviceModifyConfig)
	}
	return uint32(libvirt.DomainDeviceModifyLive)
}

// document returns the <disk> element without settings.
func (d Disk) document() (string, error) {
	x := libvirtxml.DomainDisk{
		Device: "disk",
		Driver: &libvirtxml.DomainDiskDriver{Name: "qemu", Type: d.Format},
		Source: d.source(),
		Target: &libvirtxml.DomainDiskTarget{Dev: d.Target, Bus: d.bus()},
	}
	x.BackingStore = BackingStore(d.Chain)
	if d.CDROM {
		x.Device = "cdrom"
	}
	if d.ReadOnly {
		x.ReadOnly = &libvirtxml.DomainDiskReadOnly{}
	}
	return x.Marshal()
}

// BackingStore declares the unencrypted images below the top of a chain, and its end. It is nil for a raw image.
func BackingStore(chain []api.Image) *libvirtxml.DomainDiskBackingStore {
	if len(chain) == 0 || !domain.HasHeader(chain[0].Format) {
		return nil
	}
	store := &libvirtxml.DomainDiskBackingStore{}
	for _, image := range slices.Backward(chain[1:]) {
		store = &libvirtxml.DomainDiskBackingStore{
			Format: &libvirtxml.DomainDiskFormat{Type: image.Format}, Source: relocated(libvirtxml.DomainDiskSource{}, image.Path), BackingStore: store,
		}
	}
	return store
}

func (d Disk) source() *libvirtxml.DomainDiskSource {
	s := &libvirtxml.DomainDiskSource{Block: &libvirtxml.DomainDiskSourceBlock{Dev: d.Device}}
	if d.Secret != "" {
		secret := libvirtxml.DomainDiskSecret{Type: "passphrase", Usage: d.SecretUsage}
		if d.SecretUsage == "" {
			secret.UUID = d.Secret
		}
		s.Encryption = &libvirtxml.DomainDiskEncryption{Format: "luks", Secrets: []libvirtxml.DomainDiskSecret{secret}}
	}
	return s
}

func (d Disk) bus() string {
	switch {
	case d.Slot.Bus != "":
		return d.Slot.Bus
	case strings.HasPrefix(d.Target, "sd"):
		return "scsi"
	case strings.HasPrefix(d.Target, "hd"):
		return "ide"
	case strings.HasPrefix(d.Target, "xvd"):
		return "xen"
	}
	return "virtio"
}

// addController gives a guest the controller of a slot, if it lacks it.
func addController(l *libvirt.Libvirt, dom libvirt.Domain, slot domainedit.Slot, where Where) error {
	if slot.Bus != domainedit.SCSI {
		return nil
	}
	guest, err := l.DomainGetXMLDesc(dom, where.xmlFlags())
	if err != nil {
		return err
	}
	controller, err := slot.Controller([]byte(guest))
	if controller == "" {
		return err
	}
	return l.DomainAttachDeviceFlags(dom, controller, where.flag())
}

// AttachDisk attaches a disk. libvirt calls no hook for this, so the device must already be active.
func (v *Virt) AttachDisk(ctx context.Context, uuid string, disk Disk, where Where) error {
	return v.tellDisk(ctx, fmt.Sprintf("attach %s as disk %s (%s)", disk.Device, disk.Target, where), uuid, disk.Target, nil, func(l *libvirt.Libvirt, dom libvirt.Domain) error {
		doc, err := disk.document()
		if err == nil {
			doc, err = disk.Slot.Element(doc)
		}
		if err == nil {
			err = addController(l, dom, disk.Slot, where)
		}
		if err != nil {
			return err
		}
		guest, err := l.DomainGetXMLDesc(dom, where.xmlFlags())
		if err == nil {
			doc, err = domainedit.BootableDisk([]byte(guest), doc)
		}
		if err == nil {
			doc, err = domainedit.TunedDisk([]byte(guest), disk.Target, doc, disk.Cache, disk.Version2)
		}
		if err != nil {
			return err
		}
		safe, err := domainedit.WithSafeDiscards([]byte(doc), disk.Risk)
		if err != nil {
			return err
		}
		return l.DomainAttachDeviceFlags(dom, string(safe), where.flag())
	})
}

// DetachDisk detaches a disk. For a running guest this is asynchronous; the status file shows when the
// guest has released it. A definition also loses the controller that AttachDisk has added for the slot.
func (v *Virt) DetachDisk(ctx context.Context, uuid string, disk Disk, where Where) error {
	return tell(ctx, v, fmt.Sprintf("detach disk %s (%s)", disk.Target, where), uuid, func(l *libvirt.Libvirt, dom libvirt.Domain) error {
		doc, err := disk.document()
		if err != nil {
			return err
		}
		if err := l.DomainDetachDeviceFlags(dom, doc, where.flag()); err != nil || where == InGuest || !disk.Slot.NewController {
			return err
		}
		if doc, err = disk.Slot.Controller([]byte("<domain/>")); err != nil {
			return err
		}
		return l.DomainDetachDeviceFlags(dom, doc, where.flag())
	})
}

// BlockResize sets the size of a running guest's disk, in bytes. The device must be large enough. It removes
// inconsistent bitmaps, with which QEMU would refuse.
func (v *Virt) BlockResize(ctx context.Context, uuid, target string, size int64) error {
	return tell(ctx, v, "resize disk "+target, uuid, func(l *libvirt.Libvirt, dom libvirt.Domain) error {
		resize := func() error { return l.DomainBlockResize(dom, target, uint64(size), libvirt.DomainBlockResizeBytes) } //nolint:gosec // bytes of a disk fit
		return despiteInconsistentBitmaps(resize, func(name string) error { return removeTopBitmap(l, dom, target, name) })
	})
}
