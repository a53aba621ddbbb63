package importer

import (
	"cmp"

	"libvirt.org/go/libvirtxml"
)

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
