package provision

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"libvirt.org/go/libvirtxml"

	"virtlvm/internal/command/deps"
	"virtlvm/internal/libvirt/platform"
)

// noNetwork is the name with which a user asks for no interface.
const noNetwork = "none"

func networksOf(h platform.Host) []string { return h.Networks }
func bridgesOf(h platform.Host) []string  { return slices.Concat(h.Bridges, h.Switches) }

// common returns the names that all hosts have.
func (c cluster) common(of func(platform.Host) []string) []string {
	return slices.DeleteFunc(slices.Sorted(slices.Values(of(c.hosts[0]))), func(name string) bool {
		return !platform.All(c.hosts, func(h platform.Host) bool { return slices.Contains(of(h), name) })
	})
}

// Networks lists the libvirt networks, and then the bridges, that all the hosts have.
func Networks(ctx context.Context, d deps.Deps, hosts []string) ([]string, error) {
	c, err := base{d}.survey(ctx, hosts, nil)
	if err != nil {
		return nil, err
	}
	return append(append([]string{}, c.common(networksOf)...), c.common(bridgesOf)...), nil
}

// defaultNetwork returns the only libvirt network of the cluster or, if it has none, the only bridge.
func (c cluster) defaultNetwork() (string, error) {
	all := c.common(networksOf)
	if len(all) == 0 {
		all = c.common(func(h platform.Host) []string { return h.Bridges })
	}
	if len(all) == 0 {
		all = c.common(bridgesOf)
	}
	switch len(all) {
	case 0:
		return "", deps.BadRequest("no network is active on all hosts; on each, run 'virsh net-start default' and 'virsh net-autostart default' or create a bridge, or specify --network none")
	case 1:
		return all[0], nil
	}
	return "", deps.BadRequest("there are several networks (%s); select one with --network", strings.Join(all, ", "))
}

// network finds a libvirt network or else a bridge, which every host must have. As with virt-install, the prefix network=
// or bridge= selects the type.
func (c cluster) network(text string) (*libvirtxml.DomainInterfaceSource, error) {
	name, onlyBridge := strings.CutPrefix(text, "bridge=")
	name, onlyNetwork := strings.CutPrefix(name, "network=")
	on := func(of func(platform.Host) []string) func(platform.Host) bool {
		return func(h platform.Host) bool { return slices.Contains(of(h), name) }
	}
	switch {
	case !onlyBridge && slices.ContainsFunc(c.hosts, on(networksOf)):
		if hosts := c.lacking(on(networksOf)); hosts != "" {
			return nil, deps.BadRequest("network %s is not active on %s; see 'virsh net-define' and 'virsh net-start'", name, hosts)
		}
		return &libvirtxml.DomainInterfaceSource{Network: &libvirtxml.DomainInterfaceSourceNetwork{Network: name}}, nil
	case !onlyNetwork && slices.ContainsFunc(c.hosts, on(bridgesOf)):
		if hosts := c.lacking(on(bridgesOf)); hosts != "" {
			return nil, deps.BadRequest("bridge %s does not exist on %s; create it there", name, hosts)
		}
		return &libvirtxml.DomainInterfaceSource{Bridge: &libvirtxml.DomainInterfaceSourceBridge{Bridge: name}}, nil
	}
	available := strings.Join(slices.Concat(c.common(networksOf), c.common(bridgesOf)), ", ")
	return nil, deps.BadRequest("no active network or bridge is named %q (available: %s); see 'virsh net-list --all'", name, cmp.Or(available, "none"))
}

// addInterface connects the guest to a network, or to the default one if name is empty. mac is optional.
func (d *draft) addInterface(name, model, mac string) (err error) {
	if name == "" {
		if name, err = d.defaultNetwork(); err != nil {
			return err
		}
	}
	nic := libvirtxml.DomainInterface{Model: &libvirtxml.DomainInterfaceModel{Type: model}}
	if mac != "" {
		nic.MAC = &libvirtxml.DomainInterfaceMAC{Address: mac}
	}
	if nic.Source, err = d.network(name); err == nil && nic.Source.Bridge != nil {
		err = d.setVirtualPort(&nic)
	}
	d.domain.Devices.Interfaces = append(d.domain.Devices.Interfaces, nic)
	d.Note += "; it is connected to " + name
	return err
}

// setVirtualPort marks an interface on an Open vSwitch bridge.
func (c cluster) setVirtualPort(nic *libvirtxml.DomainInterface) error {
	name := nic.Source.Bridge.Bridge
	isSwitch := func(h platform.Host) bool { return slices.Contains(h.Switches, name) }
	if !slices.ContainsFunc(c.hosts, isSwitch) {
		return nil
	}
	if hosts := c.lacking(isSwitch); hosts != "" {
		return deps.BadRequest("%s is a Linux bridge on %s, but an Open vSwitch bridge elsewhere; define a libvirt network for it on each host", name, hosts)
	}
	nic.VirtualPort = &libvirtxml.DomainInterfaceVirtualPort{
		Params: &libvirtxml.DomainInterfaceVirtualPortParams{OpenVSwitch: &libvirtxml.DomainInterfaceVirtualPortParamsOpenVSwitch{}},
	}
	return nil
}

// Connection returns an <interface> for a network or bridge of this host.
func Connection(ctx context.Context, d deps.Deps, name string) (string, error) {
	var nic libvirtxml.DomainInterface
	c, err := base{d}.survey(ctx, nil, nil)
	if err == nil {
		nic.Source, err = c.network(name)
	}
	if err == nil && nic.Source.Bridge != nil {
		err = c.setVirtualPort(&nic)
	}
	if err != nil {
		return "", err
	}
	return nic.Marshal()
}
