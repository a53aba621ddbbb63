package provision

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/config/parse"
	"virtlvm/internal/disk/appliance"
	"virtlvm/internal/libvirt/domain/domainedit"
)

// CommonNICs are the network cards that every build of QEMU has. libvirt and QEMU name them alike.
var CommonNICs = []string{"virtio", "e1000", "e1000e", "rtl8139"}

var firstOption = regexp.MustCompile(`(?i)^(vlan|tag|trunk|portgroup|model|mac|link|limit)=|,\s*\w+\s*=`)

// splitNetwork separates the name in a value of --network, which may be empty or contain commas, from its options.
func splitNetwork(text string) (name string, options []string) {
	at := firstOption.FindStringIndex(text)
	if at == nil {
		return text, nil
	}
	return strings.TrimSpace(text[:at[0]]), strings.Split(strings.Trim(text[at[0]:], ","), ",")
}

func withOptions(from api.GuestInterface, options []string) (domainedit.Interface, error) {
	i := domainedit.Interface{GuestInterface: from}
	seen := map[string]bool{}
	for _, option := range options {
		key, value, _ := strings.Cut(option, "=")
		key = strings.Replace(strings.ToLower(strings.TrimSpace(key)), "tag", "vlan", 1)
		value = strings.TrimSpace(value)
		if value == "" || seen[key] {
			return i, fmt.Errorf("specify %s once, with a value", key)
		}
		seen[key] = true
		if err := setOption(&i, key, value); err != nil {
			return i, err
		}
	}
	i.Trunk = slices.DeleteFunc(slices.Clone(i.Trunk), func(id int) bool { return id == i.VLAN })
	return i, nil
}

func setOption(i *domainedit.Interface, key, value string) (err error) {
	lower := strings.ToLower(value)
	switch key {
	case "vlan":
		var ids []int
		ids, err = parseVLANs(lower)
		if len(ids) > 1 {
			return errors.New("specify several VLANs with trunk=")
		}
		i.VLAN = cmp.Or(ids...)
	case "trunk":
		i.Trunk, err = parseVLANs(lower)
	case "portgroup":
		i.PortGroup = value
		if value == NoNetwork {
			i.PortGroup = ""
		}
	case "model":
		i.Model = lower
		if !slices.Contains(CommonNICs, lower) {
			return fmt.Errorf("the model must be one of %s", strings.Join(CommonNICs, ", "))
		}
	case "mac":
		mac, _ := net.ParseMAC(value) //nolint:errcheck // refused below
		i.MAC = mac.String()
		if len(mac) != 6 || mac[0]&1 != 0 || slices.Max(mac) == 0 {
			return errors.New("the MAC address must be a unicast address such as 52:54:00:12:34:56")
		}
	case "link":
		i.Down = lower == "down"
		if !i.Down && lower != "up" {
			return errors.New("the link must be up or down")
		}
	case "limit":
		i.SetsLimit = true
		i.Limit, err = parse.NetworkLimit(value)
	default:
		return fmt.Errorf("unknown option %q; use vlan, trunk, portgroup, model, mac, link or limit", key)
	}
	return err
}

func parseVLANs(text string) ([]int, error) {
	if text == NoNetwork {
		return nil, nil
	}
	return appliance.ParseVLANs(text)
}
