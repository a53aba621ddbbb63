package provision

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"libvirt.org/go/libvirtxml"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/libvirt/domain/domainedit"
	"virtlvm/internal/libvirt/platform"
	"virtlvm/internal/libvirt/prereq"
	"virtlvm/internal/peer/hosts"
)

// NoNetwork is the name with which a user asks for no interface.
const NoNetwork = "none"

func networksOf(h platform.Host) []string { return h.Networks }

func bridgesOf(h platform.Host) []string { return slices.Concat(h.Bridges, h.Switches) }

// common returns the names that all hosts have.
func (c Cluster) common(of func(platform.Host) []string) []string {
	return slices.DeleteFunc(slices.Sorted(slices.Values(of(c.Hosts[0]))), func(name string) bool {
		return !platform.All(c.Hosts, func(h platform.Host) bool { return slices.Contains(of(h), name) })
	})
}

// Networks lists the libvirt networks, and then the bridges, that all the hosts have.
func Networks(ctx context.Context, d deps.Deps, hosts []string) ([]string, error) {
	c, err := Base{d}.Survey(ctx, hosts, nil)
	if err != nil {
		return nil, err
	}
	return append(append([]string{}, c.common(networksOf)...), c.common(bridgesOf)...), nil
}

// defaultNetwork returns the only libvirt network of the cluster or, if it has none, the only bridge.
func (c Cluster) defaultNetwork() (string, error) {
	all := c.common(networksOf)
	if len(all) == 0 {
		all = c.common(func(h platform.Host) []string { return h.Bridges })
	}
	if len(all) == 0 {
		all = c.common(bridgesOf)
	}
	switch len(all) {
	case 0:
		return "", refuse.BadRequest("no network is active on all hosts; on each, run %s and %s or create a bridge, or specify --network none",
			api.Advise("virsh net-start default"), api.Advise("virsh net-autostart default"))
	case 1:
		return all[0], nil
	}
	return "", refuse.BadRequest("there are several networks (%s); select one with --network", strings.Join(all, ", "))
}

// connect finds a libvirt network or else a bridge, which every host must have. As with virt-install, the prefix network=
// or bridge= selects the type.
func (c Cluster) connect(i *domainedit.Interface, text string) error {
	name, onlyBridge := strings.CutPrefix(text, "bridge=")
	name, onlyNetwork := strings.CutPrefix(name, "network=")
	on := func(of func(platform.Host) []string) func(platform.Host) bool {
		return func(h platform.Host) bool { return slices.Contains(of(h), name) }
	}
	isSwitch := on(func(h platform.Host) []string { return h.Switches })
	i.Network = name
	switch {
	case !onlyBridge && slices.ContainsFunc(c.Hosts, on(networksOf)):
		if hosts := c.Lacking(on(networksOf)); hosts != "" {
			return refuse.BadRequest("network %s is not active on %s; define it with %s if necessary, and run %s",
				name, hosts, api.Advise("virsh net-define"), c.adviseStart(name))
		}
		i.Type = "network"
	case !onlyNetwork && slices.ContainsFunc(c.Hosts, on(bridgesOf)):
		if hosts := c.Lacking(on(bridgesOf)); hosts != "" {
			return refuse.BadRequest("bridge %s does not exist on %s; create it there", name, hosts)
		}
		i.Type = "bridge"
		i.Switch = slices.ContainsFunc(c.Hosts, isSwitch)
		if hosts := c.Lacking(isSwitch); i.Switch && hosts != "" {
			return refuse.BadRequest("%s is a Linux bridge on %s, but an Open vSwitch bridge elsewhere; "+
				"define a libvirt network for it on each host", name, hosts)
		}
	default:
		available := strings.Join(slices.Concat(c.common(networksOf), c.common(bridgesOf)), ", ")
		return refuse.BadRequest("no active network or bridge is named %q (available: %s); see %s",
			name, cmp.Or(available, "none"), api.Advise("virsh net-list --all"))
	}
	return nil
}

// ResolveInterface applies a value of --network to an interface, which keeps what the value does not state.
func (c Cluster) ResolveInterface(from api.GuestInterface, text string) (domainedit.Interface, error) {
	name, options := splitNetwork(text)
	i, err := withOptions(from, options)
	if err != nil {
		return i, refuse.BadRequest("invalid network %q: %v", text, err)
	}
	if name == "" && from.Network == "" {
		name, err = c.defaultNetwork()
		if err != nil {
			return i, err
		}
	}

	if err := c.connect(&i, cmp.Or(name, from.Network)); err != nil {
		return i, err
	}
	if i.PortGroup != "" && i.Type != "network" {
		return i, refuse.BadRequest("%s is a bridge, so it has no port group %q; specify a libvirt network, or add ,portgroup=none",
			i.Network, i.PortGroup)
	}
	return i, nil
}

// AddInterface connects the guest to a network, or to the default one if text names none.
func (d *Draft) AddInterface(text string, from api.GuestInterface) error {
	i, err := d.ResolveInterface(from, text)
	if err != nil {
		return err
	}
	element, _, err := i.Element([]byte("<domain/>"))
	if err != nil {
		return err
	}
	var nic libvirtxml.DomainInterface
	if err := nic.Unmarshal(element); err != nil {
		return err
	}

	d.Domain.Devices.Interfaces = append(d.Domain.Devices.Interfaces, nic)
	d.Interfaces = append(d.Interfaces, i)
	d.Note += "; it is connected to " + i.Network + i.Segment()
	return nil
}

// CheckInterfaces refuses a MAC address that is in use, a VLAN or port group that a host would ignore, and a limit
// that it cannot apply.
func (k Base) CheckInterfaces(ctx context.Context, c Cluster, uuid string, all []domainedit.Interface) error {
	q := prereq.Query{UUID: uuid}
	macs := []string{}
	for _, i := range all {
		if err := k.checkNetworkLimit(ctx, c, i); err != nil {
			return err
		}
		if i.Segment() != "" && !i.Remove {
			q.Needs = append(q.Needs, prereq.InterfaceNeed(i.Type, i.GuestInterface))
		}
		if slices.Contains(macs, i.MAC) {
			return refuse.BadRequest("the MAC address %s is specified twice", i.MAC)
		}
		if i.MAC != "" && !i.Remove {
			macs = append(macs, i.MAC)
		}
	}
	if _, err := k.InspectHosts(ctx, c.Names, HostQuery{UUID: uuid, MACs: macs}); err != nil || len(q.Needs) == 0 {
		return err
	}
	check := func(ctx context.Context, _ string, q prereq.Query) (prereq.Answer, error) {
		return prereq.Host{HostName: k.Host, Resolver: k.Resolver, Libvirt: k.Virt}.Check(ctx, q), nil
	}
	answers, missing := hosts.Ask(ctx, hosts.Group{Self: k.Host, Names: c.Names}, k.Peers, prereq.Call, check, q)
	var problems hosts.Problems
	for _, answer := range answers {
		problems.Add(answer.Host, answer.Value.Problems...)
	}
	if problems.Any() {
		return refuse.Unsupported("%s", problems.Describe("on %s, %s"))
	}
	if len(missing) > 0 {
		problems.AddMissing(missing)
		return api.NewError(api.KindOf(missing[0].Err), problems.Describe("cannot check the networks on %s: %s"))
	}
	return nil
}

// Connection returns an <interface> for a network or bridge of this host.
func Connection(ctx context.Context, d deps.Deps, text string) (string, error) {
	c, err := Base{d}.Survey(ctx, nil, nil)
	if err != nil {
		return "", err
	}
	i, err := c.ResolveInterface(api.GuestInterface{}, text)
	switch {
	case err != nil:
		return "", err
	case i.MAC+i.Model != "" || i.Down || i.SetsLimit:
		return "", refuse.BadRequest("invalid network %q: only vlan, trunk and portgroup can be specified here", text)
	}
	element, _, err := i.Element([]byte("<domain/>"))
	if err != nil {
		return element, err
	}
	return element, Base{d}.CheckInterfaces(ctx, c, "", []domainedit.Interface{i})
}
