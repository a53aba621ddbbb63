package objects

import (
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/beevik/etree"
)

// Filter describes a network filter.
type Filter struct {
	Name string
	// Digest is equal for filters with the same rules, whatever their UUIDs. For libvirt's own filters, it is always equal, because
	// their rules differ between its releases.
	Digest string
	Refers []Ref
}

// builtinDigest is the Digest of each of the builtinFilters.
const builtinDigest = "built-in"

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
	filter := Filter{Name: root.SelectAttrValue("name", ""), Digest: builtinDigest, Refers: filterRefs(root.SelectElements("filterref"))}
	if !slices.Contains(builtinFilters, filter.Name) {
		normalize(root)
		filter.Digest = digest(root, "uuid")
	}
	return filter, nil
}

// chainPriorities are libvirt's defaults, by the protocol with which the name of a chain begins.
var chainPriorities = map[string]string{
	"root": "0", "stp": "-810", "mac": "-800", "vlan": "-750", "ipv4": "-700", "ipv6": "-600", "arp": "-500", "rarp": "-400",
}

// normalize removes the usual differences between a file that an administrator has installed and the copy that libvirt stores for it.
func normalize(filter *etree.Element) {
	dropDefault := func(e *etree.Element, attribute, value string) {
		if e.SelectAttrValue(attribute, "") == value {
			e.RemoveAttr(attribute)
		}
	}
	for protocol, priority := range chainPriorities {
		if strings.HasPrefix(filter.SelectAttrValue("chain", "root"), protocol) {
			dropDefault(filter, "priority", priority)
		}
	}
	dropDefault(filter, "chain", "root")

	for _, rule := range filter.SelectElements("rule") {
		dropDefault(rule, "priority", "500")
		dropDefault(rule, "statematch", "true")
		for _, protocol := range rule.ChildElements() {
			dropDefault(protocol, "match", "yes")
			for i, attribute := range protocol.Attr {
				protocol.Attr[i].Value = normalValue(attribute.Key, attribute.Value)
			}
		}
	}
}

// normalValue returns one spelling of the value of a protocol's attribute.
func normalValue(attribute, value string) string {
	if strings.HasPrefix(value, "$") { // a variable
		return value
	}
	switch {
	case attribute == "state":
		return strings.Join(slices.Sorted(strings.SplitSeq(strings.ToUpper(value), ",")), ",")
	case strings.HasSuffix(attribute, "macaddr"), strings.HasSuffix(attribute, "macmask"):
		return strings.ToLower(value)
	case strings.HasSuffix(attribute, "ipmask"):
		if length, bits := net.IPMask(net.ParseIP(value).To4()).Size(); bits != 0 {
			return strconv.Itoa(length)
		}
	}
	return value
}
