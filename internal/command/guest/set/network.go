package set

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/provision"
	"virtlvm/internal/libvirt/domain/derive"
)

// selectInterface returns the index of the interface with a MAC address or network, of the only one, or -1.
func selectInterface(all []api.GuestInterface, name string) (int, error) {
	if mac, err := net.ParseMAC(name); err == nil {
		name = mac.String()
	}
	found, macs := -1, []string{}
	for n, i := range all {
		if slices.Contains([]string{"", i.MAC, i.Network, i.Network + i.Segment()}, name) {
			found, macs = n, append(macs, i.MAC+" on "+i.Network+i.Segment())
		}
	}
	if len(macs) > 1 {
		return 0, deps.BadRequest("it has several such interfaces (%s); select one by its MAC address, for --network with --interface",
			strings.Join(macs, "; "))
	}
	return found, nil
}

// changeInterfaces returns the wanted state of each interface that the arguments concern. now are those of the definition. The arguments
// can also select one that only the running guest has, and any by the MAC address that it has there.
func changeInterfaces(
	d *provision.Draft, now []api.GuestInterface, h *derive.Hardware, a api.GuestSetArgs,
) (changes []derive.Interface, _ error) {
	paired, liveOnly := h.LiveInterfaces()
	definedName := func(name string) string {
		for mac, live := range paired {
			if strings.EqualFold(live.MAC, name) {
				return mac
			}
		}
		return name
	}
	account := func(mac string) { // no later argument selects it
		has := func(o api.GuestInterface) bool { return o.MAC == mac }
		now, liveOnly = slices.DeleteFunc(now, has), slices.DeleteFunc(liveOnly, has)
	}
	for _, name := range a.RemoveNetworks {
		all := slices.Concat(now, liveOnly)
		switch n, err := selectInterface(all, definedName(name)); {
		case name == "":
			return nil, deps.BadRequest("--remove-network requires a MAC address or a network")
		case err != nil:
			return nil, err
		case n < 0:
			d.Warnings = append(d.Warnings, fmt.Sprintf("the guest has no interface %q to remove", name))
		default:
			changes = append(changes, derive.Interface{GuestInterface: api.GuestInterface{MAC: all[n].MAC}, Remove: true})
			account(all[n].MAC)
		}
	}
	if a.Network != "" && a.Interface == "" && len(now)+len(liveOnly) == 0 {
		a.AddNetworks = append([]string{a.Network}, a.AddNetworks...)
	} else if a.Network+a.Interface != "" {
		if n, err := selectInterface(now, definedName(a.Interface)); err == nil && n < 0 {
			now, liveOnly = slices.Concat(now, liveOnly), nil
		}
		i, err := changeInterface(d, now, definedName(a.Interface), a.Network)
		if err != nil {
			return nil, err
		}
		changes = append(changes, i)
	}
	for _, text := range a.AddNetworks {
		i, err := newInterface(d, now, liveOnly, h.InterfaceModel(), text)
		if err != nil {
			return nil, err
		}
		changes = append(changes, i)
		account(i.MAC)
	}
	for n, i := range changes {
		if !i.Remove {
			changes[n].Address = h.PCIAddress(cmp.Or(i.Was, i.MAC), i.Model)
		}
	}
	return changes, nil
}

// liveInterfaces translates changes of the definition for the running guest, whose interfaces keep their MAC addresses and models.
func liveInterfaces(ctx context.Context, h *derive.Hardware, changes []derive.Interface) (all []derive.Interface) {
	present, liveOnly := h.LiveInterfaces()
	for _, i := range liveOnly {
		present[i.MAC] = i
	}
	for _, i := range changes {
		switch live := cmp.Or(present[i.Was].MAC, present[i.MAC].MAC); {
		case live != "":
			i.MAC, i.Model, i.Was = live, cmp.Or(present[i.Was].Model, present[i.MAC].Model), ""
		case i.Remove:
			continue
		default:
			if err := h.CheckPCIHotplug(i.Model); err != nil {
				api.Warn(ctx, api.WarnPending, "", "the running guest cannot get interface %s: %v", i.MAC, err)
				continue
			}
		}
		all = append(all, i)
	}
	return all
}

// changeInterface also updates the element of now.
func changeInterface(d *provision.Draft, now []api.GuestInterface, name, text string) (i derive.Interface, _ error) {
	n, err := selectInterface(now, name)
	switch {
	case err != nil:
		return i, err
	case text == "" || text == provision.NoNetwork:
		return i, deps.BadRequest("specify the new network with --network, or use --remove-network")
	case n < 0: // a repeated command has already moved it
		for _, o := range now {
			if i, err := d.ResolveInterface(o, text); err == nil && i.MAC == o.MAC && i.String() == o.String() {
				d.Warnings = append(d.Warnings, fmt.Sprintf("the guest has no interface %q, and %s already has these settings", name, o.MAC))
				return i, nil
			}
		}
		return i, deps.BadRequest("it has no interface %q; see 'virtlvm guest show %s'", name, api.Quote(d.Domain.Name))
	}
	if i, err = d.ResolveInterface(now[n], text); err != nil {
		return i, err
	}
	if i.MAC != now[n].MAC && slices.ContainsFunc(now, func(o api.GuestInterface) bool { return o.MAC == i.MAC }) {
		return i, deps.InUse("another of its interfaces has the MAC address %s", i.MAC)
	}
	i.Was, now[n] = now[n].MAC, i.GuestInterface
	return i, nil
}

// newInterface returns an existing interface if it matches, so that a repeated command adds none.
func newInterface(d *provision.Draft, now, liveOnly []api.GuestInterface, model, text string) (derive.Interface, error) {
	i, err := d.ResolveInterface(api.GuestInterface{}, text)
	if err != nil {
		return i, err
	}
	for n, o := range slices.Concat(now, liveOnly) {
		if o.Network+o.Segment() == i.Network+i.Segment() && cmp.Or(i.MAC, o.MAC) == o.MAC && cmp.Or(i.Model, o.Model) == o.Model {
			i.GuestInterface = o
			return i, nil
		} else if o.MAC == i.MAC && n < len(now) {
			return i, deps.InUse("another of its interfaces has the MAC address %s", i.MAC)
		}
	}
	mac := net.HardwareAddr{0x52, 0x54, 0, 0, 0, 0} // every host must get the same one
	_, err = rand.Read(mac[3:])
	i.MAC, i.Model = cmp.Or(i.MAC, mac.String()), cmp.Or(i.Model, model)
	return i, err
}
