package importer

import (
	"cmp"
	"context"
	"slices"

	"libvirt.org/go/libvirtxml"

	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/appliance"
)

// checkSectors refuses a disk whose sectors cannot be kept on a controller.
func (h *hardware) checkSectors(index int, c appliance.Controller) error {
	from := h.source.Disks[index]
	if !from.Layout.HasLargeSectors() {
		return nil
	}
	isBootDisk := index == max(slices.IndexFunc(h.source.Disks, func(d appliance.Disk) bool { return d.Boot }), 0)
	if h.converted() && isBootDisk {
		return refuse.Unsupported("the boot disk of %s has sectors of %d bytes, which virt-v2v cannot read; "+
			"install the virtio drivers in the guest, and omit --convert", h.source.Descriptor.Name(), from.Layout.LogicalSector)
	}
	if c == appliance.IDE || c == appliance.SATA {
		return refuse.Unsupported("disk %d of %s has sectors of %d bytes, which are impossible on %s, the substitute for %s; "+
			"install the virtio drivers in the guest, and change that controller to virtio-scsi in a copy of the file",
			index+1, h.source.Descriptor.Name(), from.Layout.LogicalSector, c, from.Controller)
	}
	return nil
}

// presentAlike gives a disk the sectors, the geometry and the names that it has in the source, as far as its bus has them.
func (h *hardware) presentAlike(x *libvirtxml.DomainDisk, from appliance.Disk) {
	layout := from.Layout
	bus := x.Target.Bus
	if layout.LogicalSector != 0 || layout.PhysicalSector != 0 {
		x.BlockIO = &libvirtxml.DomainDiskBlockIO{
			LogicalBlockSize:  uint(layout.LogicalSector),
			PhysicalBlockSize: uint(max(layout.PhysicalSector, layout.LogicalSector)),
		}
	}
	if layout.Cylinders != 0 {
		x.Geometry = &libvirtxml.DomainDiskGeometry{
			Cylinders: uint(layout.Cylinders), Headers: uint(layout.Heads), Sectors: uint(layout.Sectors),
		}
		if bus == "ide" {
			x.Geometry.Trans = layout.Translation
		}
	}

	var kept appliance.Names
	switch bus {
	case "scsi":
		kept = from.Names
	case "ide", "sata":
		kept.WWN = from.WWN
	}
	x.WWN = kept.WWN
	x.Vendor = kept.Vendor
	x.Product = kept.Product
	if kept != from.Names {
		h.Import.Dropped = append(h.Import.Dropped,
			"the WWN, vendor or product name of "+x.Target.Dev+", so its name in /dev/disk/by-id changes")
	}
}

// setIdentity keeps what identifies the guest to its own software, or says that it does not.
func (h *hardware) setIdentity() {
	g := h.source
	h.Domain.GenID.Value = cmp.Or(g.GenID, h.Domain.GenID.Value)
	switch {
	case h.Import.KeptUUID == "" && g.UUID+g.Serial != "":
		h.Import.Dropped = append(h.Import.Dropped, "the BIOS UUID and serial number (--keep-uuid keeps them)")
	case g.Serial != "":
		h.Domain.OS.SMBios = &libvirtxml.DomainSMBios{Mode: "sysinfo"}
		h.Domain.SysInfo = []libvirtxml.DomainSysInfo{{SMBIOS: &libvirtxml.DomainSysInfoSMBIOS{
			System: &libvirtxml.DomainSysInfoSystem{Entry: []libvirtxml.DomainSysInfoEntry{{Name: "serial", Value: g.Serial}}},
		}}}
	}
}

// keepVariables gives the guest the UEFI variables of its source, if they fit its firmware.
func (k guestImport) keepVariables(ctx context.Context, h *hardware) error {
	isKept, err := k.KeepVariables(ctx, h.Draft, h.source.Variables)
	if isKept {
		h.Import.Dropped = h.source.DroppedWithVariables()
	}
	return err
}
