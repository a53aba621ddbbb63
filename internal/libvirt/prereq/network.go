package prereq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"github.com/beevik/etree"
	"github.com/vishvananda/netlink"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/domain/domainedit"
)

// Interfaces adds the networks of a definition or status file, and what else it needs besides storage.
func (c *Collector) Interfaces(document []byte) { c.addInterfaces(interfaceNeeds(document)) }

func interfaceNeeds(document []byte) (all []Need) {
	doc := etree.NewDocument()
	_ = doc.ReadFromBytes(document) //nolint:errcheck // the caller has parsed it
	dom := cmp.Or(doc.FindElement("domain"), doc.FindElement("domstatus/domain"))
	if dom == nil {
		return nil
	}
	for _, e := range dom.FindElements("devices/interface") {
		all = append(all, InterfaceNeed(e.SelectAttrValue("type", ""), domainedit.InterfaceOf(e)))
	}
	return append(all, surroundingNeeds(dom)...)
}

func (c *Collector) addInterfaces(all []Need) {
	for _, n := range all {
		if n.Type != Network && n.Type != Interface && n.Type != "" {
			c.add(n)
			continue
		}
		if n.Type != "" && !slices.ContainsFunc(c.Needs, func(o Need) bool { return reflect.DeepEqual(o, n) }) {
			c.Needs = append(c.Needs, n)
		}
	}
}

// InterfaceNeed returns what an interface of one of libvirt's types needs. Its Type is empty if that is nothing.
func InterfaceNeed(kind string, i api.GuestInterface) Need {
	return Need{
		Type: map[string]Type{"network": Network, "bridge": Interface, "direct": Interface}[kind], Name: i.Network, For: "a network interface",
		VLANs: vlansOf(i), PortGroup: i.PortGroup,
	}
}

func vlansOf(i api.GuestInterface) []int {
	if i.VLAN == 0 {
		return i.Trunk
	}
	return append([]int{i.VLAN}, i.Trunk...)
}

// checkNetwork also checks the port group, because libvirt ignores one that does not exist.
func (h Host) checkNetwork(ctx context.Context, n Need) error {
	if err := checkActive(ctx, h.Libvirt.ActiveNetworks, n.Name, "net"); err != nil {
		return err
	}
	text, err := h.Libvirt.Network(ctx, n.Name)
	doc := etree.NewDocument()
	if err != nil || doc.ReadFromString(text) != nil || doc.Root() == nil {
		return cmp.Or(err, errors.New("its XML cannot be read"))
	}
	network, groups := doc.Root(), doc.FindElements("network/portgroup")
	if err := h.checkLinks(network); err != nil {
		return err
	}
	i := slices.IndexFunc(groups, func(g *etree.Element) bool {
		return g.SelectAttrValue("name", "") == n.PortGroup || n.PortGroup == "" && g.SelectAttrValue("default", "") == "yes"
	})
	if i < 0 && n.PortGroup != "" {
		return fmt.Errorf("it has no port group %q; add it with 'virsh net-update'", n.PortGroup)
	}
	if len(n.VLANs) == 0 && i >= 0 {
		n.VLANs = vlansOf(domainedit.InterfaceOf(groups[i]))
	}
	if len(n.VLANs) == 0 {
		n.VLANs = vlansOf(domainedit.InterfaceOf(network))
	}
	switch bridge := network.SelectElement("bridge"); {
	case len(n.VLANs) == 0, forwards(network, "hostdev"), forwards(network, "passthrough"): // the adapter applies the tag
		return nil
	case bridge != nil && forwards(network, "bridge"):
		return h.checkVLANs(ctx, bridge.SelectAttrValue("name", ""), n.VLANs)
	}
	return fmt.Errorf("libvirt cannot apply VLAN %d on a NAT, routed, isolated or macvtap network; use a bridge, or specify vlan=none",
		n.VLANs[0])
}

// checkLinks verifies the host's bridge or interfaces that a network only refers to. libvirt lets it be active without them.
func (h Host) checkLinks(network *etree.Element) error {
	var links []string
	if bridge := network.SelectElement("bridge"); bridge != nil && forwards(network, "bridge") {
		links = append(links, bridge.SelectAttrValue("name", ""))
	}
	isMacvtap := forwards(network, "bridge") || forwards(network, "private") || forwards(network, "vepa")
	if isMacvtap {
		for _, e := range network.FindElements("forward/interface") {
			links = append(links, e.SelectAttrValue("dev", ""))
		}
	}
	for _, link := range links {
		if err := h.checkIn(link, "its interface "+link+" does not exist; create it", "/sys/class/net"); err != nil {
			return err
		}
	}
	return nil
}

func forwards(network *etree.Element, mode string) bool {
	return network.FindElement("forward[@mode='"+mode+"']") != nil
}

// checkVLANs verifies that a Linux bridge would apply the tags and pass them on. Open vSwitch always does.
func (h Host) checkVLANs(ctx context.Context, bridge string, vlans []int) error {
	dir := filepath.Join(h.Resolver.Root, "/sys/class/net", bridge)
	if info, _ := os.Stat(dir + "/bridge"); len(vlans) == 0 || info == nil { //nolint:errcheck // only a Linux bridge has it
		return nil
	}
	const firstWithTags = 11_000_000
	if version, err := h.Libvirt.LibraryVersion(ctx); version < firstWithTags {
		return cmp.Or(err, fmt.Errorf("VLAN %d on a Linux bridge requires libvirt 11; use Open vSwitch, or a bridge for each VLAN", vlans[0]))
	}
	uplink, absent, err := absentVLANs(dir, vlans)
	if err != nil {
		return err
	}

	var problems, commands []string
	for _, id := range absent {
		problems = append(problems, fmt.Sprintf("no uplink carries VLAN %d", id))
		commands = append(commands, api.AdviseOn(h.HostName, "bridge vlan add dev %s vid %d", uplink, id).String())
	}
	//nolint:errcheck // refused without it
	if filtering, _ := os.ReadFile(dir + "/bridge/vlan_filtering"); strings.TrimSpace(string(filtering)) != "1" {
		problems = append(problems, fmt.Sprintf("it would ignore the tag of VLAN %d", vlans[0]))
		commands = append(commands, api.AdviseOn(h.HostName, "ip link set %s type bridge vlan_filtering 1", bridge).String())
	}
	if len(problems) == 0 {
		return nil
	}
	return fmt.Errorf("%s; run %s, and repeat that at each boot, as with post-up in /etc/network/interfaces",
		strings.Join(problems, ", and "), strings.Join(commands, " and "))
}

// absentVLANs returns the VLANs that no uplink of a bridge carries, and the uplink that could. dir is the bridge in sysfs.
func absentVLANs(dir string, vlans []int) (uplink string, absent []int, _ error) {
	ports, unread := os.ReadDir(dir + "/brif")
	if unread != nil && !os.IsNotExist(unread) {
		return "", nil, unread
	}
	var uplinks []string
	for _, port := range ports {
		if _, notTap := os.Stat(filepath.Join(dir, "..", port.Name(), "tun_flags")); notTap != nil {
			uplinks = append(uplinks, port.Name())
		}
	}
	if len(uplinks) == 0 { // the bridge is internal to the host
		return "", nil, nil
	}
	carried, err := carriedVLANs(uplinks)
	return uplinks[0], slices.DeleteFunc(slices.Clone(vlans), func(id int) bool { return carried[id] }), err
}

func carriedVLANs(ports []string) (map[int]bool, error) {
	all, err := netlink.BridgeVlanList()
	if errors.Is(err, netlink.ErrDumpInterrupted) { // a guest has started or stopped
		all, err = netlink.BridgeVlanList()
	}
	carried := map[int]bool{}
	for index, vlans := range all {
		if link, gone := netlink.LinkByIndex(int(index)); gone == nil && slices.Contains(ports, link.Attrs().Name) {
			for _, v := range vlans {
				carried[int(v.Vid)] = true
			}
		}
	}
	return carried, err
}
