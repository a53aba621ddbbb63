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
	outline, err := domain.ReadOutline([]byte(d.XML))
	return Firmware{Loader: outline.Loader, Template: outline.NVRAMTemplate, Format: outline.NVRAMFormat}, err
}

// Matches reports whether two firmwares agree in every field that both have.
func (f Firmware) Matches(other Firmware) bool {
	same := func(a, b string) bool { return a == b || a == "" || b == "" }
	return same(f.Loader, other.Loader) && same(f.Template, other.Template) && same(f.Format, other.Format)
}

// AdoptFirmware declares that the stored NVRAM belongs to the firmware of a definition. The firmware of an unreadable
// definition matches any other.
func (g *Guest) AdoptFirmware(d Definition) {
	g.Firmware, _ = d.Firmware() //nolint:errcheck // an unknown firmware matches any
}

// FollowFirmware withdraws NVRAM that belongs to another firmware than the definition's. It remains in the record, and
// returns if the change is undone. The caller must know that the guest is neither running nor saved.
func (g *Guest) FollowFirmware(s Sections) error {
	selected, err := g.Definition.Firmware()
	if err != nil {
		return err
	}
	if !g.Firmware.Matches(selected) {
		return g.switchFirmware(s, selected)
	}

	// The firmware is the same, but the definition may name parts of it that were unknown.
	g.Firmware = Firmware{
		Loader:   cmp.Or(selected.Loader, g.Firmware.Loader),
		Template: cmp.Or(selected.Template, g.Firmware.Template),
		Format:   cmp.Or(selected.Format, g.Firmware.Format),
	}
	return nil
}

// switchFirmware makes the stored NVRAM the former one. The selected firmware gets the former NVRAM if that belongs to
// it, and otherwise none.
func (g *Guest) switchFirmware(s Sections, selected Firmware) error {
	outgoing, err := g.Item(s, gueststate.NVRAM)
	if err != nil {
		return err
	}
	var incoming gueststate.Item
	if g.FormerFirmware.Matches(selected) {
		incoming, err = g.Item(s, formerNVRAM)
		if err != nil {
			return err
		}
	}

	if outgoing.Exists() || incoming.Exists() {
		g.SetItem(s, formerNVRAM, outgoing)
		g.FormerFirmware = g.Firmware
	}
	g.SetItem(s, gueststate.NVRAM, incoming)
	g.Firmware = selected
	return nil
}

// Reset deletes a piece of state. A reset of the NVRAM also deletes that of the former firmware.
func (g *Guest) Reset(s Sections, name string) {
	g.SetItem(s, name, gueststate.Item{})
	if name == gueststate.NVRAM {
		g.SetItem(s, formerNVRAM, gueststate.Item{})
	}
}
