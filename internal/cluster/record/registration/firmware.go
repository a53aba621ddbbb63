package registration

import (
	"cmp"

	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
)

// formerNVRAM names the variables of Guest.FormerFirmware in Guest.State.
const formerNVRAM = "nvram-former"

// Firmware is what determines the layout and the initial keys of a guest's UEFI variables. libvirt may choose the
// loader and the template only at the start, so an empty field matches any value.
type Firmware struct {
	Loader   string `json:"loader,omitempty"`
	Template string `json:"template,omitempty"`
	Format   string `json:"format,omitempty"`
}

// Firmware returns the firmware that a definition selects.
func (d Definition) Firmware() (Firmware, error) {
	o, err := domain.ReadOutline([]byte(d.XML))
	return Firmware{o.Loader, o.NVRAMTemplate, o.NVRAMFormat}, err
}

func (f Firmware) matches(other Firmware) bool {
	same := func(a, b string) bool { return a == b || a == "" || b == "" }
	return same(f.Loader, other.Loader) && same(f.Template, other.Template) && same(f.Format, other.Format)
}

// AdoptFirmware declares that the stored NVRAM belongs to the firmware of a definition. That of an unreadable one
// matches any.
func (g *Guest) AdoptFirmware(d Definition) { g.Firmware, _ = d.Firmware() } //nolint:errcheck // an unknown firmware matches any

// FollowFirmware withdraws NVRAM that belongs to another firmware than the definition's. It remains in the record, and
// returns if the change is undone. The caller must know that the guest is neither running nor saved.
func (g *Guest) FollowFirmware(s Sections) error {
	now, err := g.Definition.Firmware()
	if err != nil {
		return err
	}
	if g.Firmware.matches(now) {
		g.Firmware = Firmware{cmp.Or(now.Loader, g.Firmware.Loader), cmp.Or(now.Template, g.Firmware.Template), cmp.Or(now.Format, g.Firmware.Format)}
		return nil
	}
	outgoing, err := g.Item(s, gueststate.NVRAM)
	if err != nil {
		return err
	}
	var incoming gueststate.Item
	if g.FormerFirmware.matches(now) {
		if incoming, err = g.Item(s, formerNVRAM); err != nil {
			return err
		}
	}
	if outgoing.Exists() || incoming.Exists() {
		g.SetItem(s, formerNVRAM, outgoing)
		g.FormerFirmware = g.Firmware
	}
	g.SetItem(s, gueststate.NVRAM, incoming)
	g.Firmware = now
	return nil
}

// Reset deletes a piece of state.
func (g *Guest) Reset(s Sections, name string) {
	if g.SetItem(s, name, gueststate.Item{}); name == gueststate.NVRAM {
		g.SetItem(s, formerNVRAM, gueststate.Item{})
	}
}
