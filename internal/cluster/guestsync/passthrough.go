package guestsync

import (
	"cmp"
	"context"
	"strings"

	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/libvirt/platform"
)

// deviceIDs returns what registration.Guest.Devices should be for a guest that runs here. A device that has been unplugged keeps its ID.
func deviceIDs(ctx context.Context, root string, guest *registration.Guest) map[string]string {
	if !strings.Contains(guest.Definition.XML, "hostdev") { // most guests, which need not be parsed
		return nil
	}
	ids := map[string]string{}
	for _, d := range platform.AddressedDevices([]byte(guest.Definition.XML)) {
		found, err := d.ID(root)
		tolerate.Log(ctx, "identify a device of a guest", err) // without an ID, no restart passes it through
		if id := cmp.Or(found, guest.Devices[d.Name]); id != "" {
			ids[d.Name] = id
		}
	}
	return ids
}
