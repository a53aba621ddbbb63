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
	"virtlvm/internal/command/shared/provision"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/libvirt/domain/domainedit"
)

// interfacePlanner applies the arguments about interfaces, one after the other. An interface leaves its lists once it is removed or
// accounts for an addition, so that no later argument selects it.
type interfacePlanner struct {
	draft    *provision.Draft
	defined  []api.GuestInterface
	liveOnly []api.GuestInterface // those that only the running guest has
	// paired has the interfaces of the running guest by their address in the definition, which can differ.
	paired  map[string]api.GuestInterface
	model   string // of a new interface
	changes []domainedit.Interface
}

// changeInterfaces returns the wanted state of each interface that the arguments concern. defined are those of the definition. The
// arguments can also select one that only the running guest has, and any by the MAC address that it has there.
func changeInterfaces(
	draft *provision.Draft, defined []api.GuestInterface, hardware *domainedit.Hardware, args request,
) ([]domainedit.Interface, error) {
	paired, liveOnly := hardware.LiveInterfaces()
	p := interfacePlanner{draft: draft, defined: defined, liveOnly: liveOnly, paired: paired, model: hardware.InterfaceModel()}
	for _, name := range args.RemoveNetworks {
		if err := p.remove(name); err != nil {
			return nil, err
		}
	}
	if args.Network != "" || args.Interface != "" {
		if err := p.connect(args.Interface, args.Network); err != nil {
			return nil, err
		}
	}
	for _, network := range args.AddNetworks {
		if err := p.add(network); err != nil {
			return nil, err
		}
	}

	for i, change := range p.changes {
		if !change.Remove {
			p.changes[i].Address = hardware.PCIAddress(cmp.Or(change.Was, change.MAC), change.Model)
		}
	}
	return p.changes, nil
}

func (p *interfacePlanner) remove(name string) error {
	if name == "" {
		return refuse.BadRequest("--remove-network requires a MAC address or a network")
	}
	all := slices.Concat(p.defined, p.liveOnly)
	index, err := selectInterface(all, p.definedName(name))
	if err != nil {
		return err
	}
	if index < 0 {
		p.draft.Warnings = append(p.draft.Warnings, fmt.Sprintf("the guest has no interface %q to remove", name))
		return nil
	}

	mac := all[index].MAC
	p.changes = append(p.changes, domainedit.Interface{GuestInterface: api.GuestInterface{MAC: mac}, Remove: true})
	p.drop(mac)
	return nil
}

// connect moves the interface with a name, or the only one, to a network. A guest without interfaces gets one.
func (p *interfacePlanner) connect(name, network string) error {
	hasNone := len(p.defined) == 0 && len(p.liveOnly) == 0
	if name == "" && hasNone {
		return p.add(network)
	}

	name = p.definedName(name)
	index, err := p.selectPreferringDefined(name)
	if err != nil {
		return err
	}
	if network == "" || network == provision.NoNetwork {
		return refuse.BadRequest("specify the new network with --network, or use --remove-network")
	}
	if index < 0 {
		return p.confirmConnected(name, network)
	}

	present := p.defined[index]
	wanted, err := p.draft.ResolveInterface(present, network)
	if err != nil {
		return err
	}
	if wanted.MAC != present.MAC && slices.ContainsFunc(p.defined, hasMAC(wanted.MAC)) {
		return duplicateMAC(wanted.MAC)
	}
	wanted.Was = present.MAC
	p.defined[index] = wanted.GuestInterface
	p.changes = append(p.changes, wanted)
	return nil
}

// selectPreferringDefined returns an index of p.defined. If none of these matches, it first adds those of the running guest.
func (p *interfacePlanner) selectPreferringDefined(name string) (int, error) {
	index, err := selectInterface(p.defined, name)
	if err != nil || index >= 0 {
		return index, err
	}
	p.defined = slices.Concat(p.defined, p.liveOnly)
	p.liveOnly = nil
	return selectInterface(p.defined, name)
}

// confirmConnected accepts a name that selects nothing if an interface has the new settings, as after a repeated command.
func (p *interfacePlanner) confirmConnected(name, network string) error {
	for _, present := range p.defined {
		wanted, err := p.draft.ResolveInterface(present, network)
		isUnchanged := err == nil && wanted.MAC == present.MAC && wanted.String() == present.String()
		if !isUnchanged {
			continue
		}
		warning := fmt.Sprintf("the guest has no interface %q, and %s already has these settings", name, present.MAC)
		p.draft.Warnings = append(p.draft.Warnings, warning)
		p.changes = append(p.changes, wanted)
		return nil
	}
	return refuse.BadRequest("it has no interface %q; see %s", name, api.Advise("virtlvm guest show %s", p.draft.Domain.Name))
}

func (p *interfacePlanner) add(network string) error {
	wanted, err := p.draft.ResolveInterface(api.GuestInterface{}, network)
	if err != nil {
		return err
	}
	limit := wanted.Limit
	wanted.GuestInterface, err = p.existingOrNew(wanted.GuestInterface)
	if err != nil {
		return err
	}
	if wanted.SetsLimit {
		wanted.Limit = limit
	}
	p.changes = append(p.changes, wanted)
	p.drop(wanted.MAC)
	return nil
}

// existingOrNew returns an existing interface if it matches, so that a repeated command adds none.
func (p *interfacePlanner) existingOrNew(wanted api.GuestInterface) (api.GuestInterface, error) {
	for index, present := range slices.Concat(p.defined, p.liveOnly) {
		if satisfies(present, wanted) {
			return present, nil
		}
		isDefined := index < len(p.defined)
		if isDefined && present.MAC == wanted.MAC {
			return api.GuestInterface{}, duplicateMAC(wanted.MAC)
		}
	}

	generated := net.HardwareAddr{0x52, 0x54, 0, 0, 0, 0} // libvirt would generate another one on each host
	if _, err := rand.Read(generated[3:]); err != nil {
		return api.GuestInterface{}, err
	}
	wanted.MAC = cmp.Or(wanted.MAC, generated.String())
	wanted.Model = cmp.Or(wanted.Model, p.model)
	return wanted, nil
}

// satisfies reports whether an interface is on the wanted network, with the address and the model if those are specified.
func satisfies(present, wanted api.GuestInterface) bool {
	hasNetwork := present.Network+present.Segment() == wanted.Network+wanted.Segment()
	hasAddress := wanted.MAC == "" || wanted.MAC == present.MAC
	hasModel := wanted.Model == "" || wanted.Model == present.Model
	return hasNetwork && hasAddress && hasModel
}

// definedName translates the address of an interface in the running guest to that in the definition. It keeps any other name.
func (p *interfacePlanner) definedName(name string) string {
	for mac, live := range p.paired {
		if strings.EqualFold(live.MAC, name) {
			return mac
		}
	}
	return name
}

func (p *interfacePlanner) drop(mac string) {
	p.defined = slices.DeleteFunc(p.defined, hasMAC(mac))
	p.liveOnly = slices.DeleteFunc(p.liveOnly, hasMAC(mac))
}

func hasMAC(mac string) func(api.GuestInterface) bool {
	return func(nic api.GuestInterface) bool { return nic.MAC == mac }
}

func duplicateMAC(mac string) error {
	return refuse.InUse("another of its interfaces has the MAC address %s", mac)
}

// selectInterface returns the index of the interface with a MAC address or network, of the only one if name is empty, or -1.
func selectInterface(all []api.GuestInterface, name string) (int, error) {
	if mac, err := net.ParseMAC(name); err == nil {
		name = mac.String()
	}

	found := -1
	var matches []string
	for index, nic := range all {
		network := nic.Network + nic.Segment()
		if slices.Contains([]string{"", nic.MAC, nic.Network, network}, name) {
			found = index
			matches = append(matches, nic.MAC+" on "+network)
		}
	}
	if len(matches) > 1 {
		return 0, refuse.BadRequest("it has several such interfaces (%s); select one by its MAC address, for --network with --interface",
			strings.Join(matches, "; "))
	}
	return found, nil
}

// liveInterfaces translates changes of the definition for the running guest, whose interfaces keep their MAC addresses and models.
func liveInterfaces(ctx context.Context, hardware *domainedit.Hardware, changes []domainedit.Interface) []domainedit.Interface {
	present, liveOnly := hardware.LiveInterfaces()
	for _, nic := range liveOnly {
		present[nic.MAC] = nic
	}

	var translated []domainedit.Interface
	for _, change := range changes {
		live, exists := present[change.Was]
		if !exists {
			live, exists = present[change.MAC]
		}
		if exists {
			change.MAC = live.MAC
			change.Model = live.Model
			change.Was = ""
			translated = append(translated, change)
			continue
		}

		if change.Remove {
			continue
		}
		if err := hardware.CheckPCIHotplug(change.Model); err != nil {
			api.Warn(ctx, api.WarnPending, "", "the running guest cannot get interface %s: %v", change.MAC, err)
			continue
		}
		translated = append(translated, change)
	}
	return translated
}
