package objects

import "slices"

// Filter describes a network filter.
type Filter struct {
	Name string
	// Digest is equal for filters with the same rules, whatever their UUIDs. For libvirt's own filters, it is always equal, because
	// their rules differ between its releases.
	Digest string
	Refers []Ref
}

// builtinFilters are those in libvirt's src/nwfilter/xml.
var builtinFilters = []string{
	"allow-arp", "allow-dhcp", "allow-dhcp-server", "allow-dhcpv6", "allow-dhcpv6-server", "allow-incoming-ipv4", "allow-incoming-ipv6",
	"allow-ipv4", "allow-ipv6", "clean-traffic", "clean-traffic-gateway", "no-arp-ip-spoofing", "no-arp-mac-spoofing", "no-arp-spoofing",
	"no-ip-multicast", "no-ip-spoofing", "no-ipv6-multicast", "no-ipv6-spoofing", "no-mac-broadcast", "no-mac-spoofing",
	"no-other-l2-traffic", "no-other-rarp-traffic", "qemu-announce-self", "qemu-announce-self-rarp",
}

// ParseFilter reads a <filter> document.
func ParseFilter(text string) (Filter, error) {
	root, err := parse(text, "filter")
	if err != nil {
		return Filter{}, err
	}
	filter := Filter{Name: root.SelectAttrValue("name", ""), Digest: "built-in", Refers: filterRefs(root.SelectElements("filterref"))}
	if !slices.Contains(builtinFilters, filter.Name) {
		filter.Digest = digest(root, "uuid")
	}
	return filter, nil
}
