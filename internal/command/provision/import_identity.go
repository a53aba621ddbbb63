package provision

import (
	"cmp"
	"context"
	"errors"

	"libvirt.org/go/libvirtxml"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command/shared/deps"
)

// setIdentity keeps what identifies the guest to its own software, or says that it does not.
func (h *hardware) setIdentity() {
	g := h.source
	h.domain.GenID.Value = cmp.Or(g.GenID, h.domain.GenID.Value)
	switch {
	case h.Import.KeptUUID == "" && g.UUID+g.Serial != "":
		h.Import.Dropped = append(h.Import.Dropped, "the BIOS UUID and serial number (--keep-uuid keeps them)")
	case g.Serial != "":
		h.domain.OS.SMBios = &libvirtxml.DomainSMBios{Mode: "sysinfo"}
		h.domain.SysInfo = []libvirtxml.DomainSysInfo{{SMBIOS: &libvirtxml.DomainSysInfoSMBIOS{
			System: &libvirtxml.DomainSysInfoSystem{Entry: []libvirtxml.DomainSysInfoEntry{{Name: "serial", Value: g.Serial}}},
		}}}
	}
}

// checkUUID refuses the UUID of a guest or record that does not have the given name. Clones in VMware can share one.
func (k base) checkUUID(ctx context.Context, id, name string) error {
	if id == "" {
		return deps.BadRequest("the source states no valid UUID; omit --keep-uuid")
	}
	all, err := k.Lookup().Everywhere(ctx, lookup.Query{UUID: id})
	r, unread := k.Records().Read(ctx, id, "")
	for _, other := range append(all.Copies, lookup.Copy{Name: r.Name}) {
		if other.Name != "" && other.Name != name {
			return deps.InUse("guest %s already has the UUID %s; omit --keep-uuid", other.Name, id)
		}
	}
	if errors.Is(unread, record.ErrNone) {
		return err
	}
	return cmp.Or(err, unread)
}

// lostUUID is an error if another guest has taken the UUID of an import since its plan. What has that UUID is then not the
// command's.
func (k base) lostUUID(ctx context.Context, p plan) error {
	if p.Import.KeptUUID == "" {
		return nil
	}
	if err := k.checkUUID(ctx, p.UUID, p.Name); api.KindOf(err) == api.KindInUse {
		return err
	}
	return nil
}
