package main

import (
	"cmp"
	"crypto/rand"
	"net"
	"slices"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework-validators/listvalidator"
	"github.com/hashicorp/terraform-plugin-framework-validators/setvalidator"
	"github.com/hashicorp/terraform-plugin-framework/attr"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/schema/validator"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"virtlvm/internal/api"
)

// nic is an element of interfaces. Its MAC address identifies it.
type nic struct {
	Network   types.String `tfsdk:"network"`
	VLAN      types.Int64  `tfsdk:"vlan"`
	Trunk     types.Set    `tfsdk:"trunk"`
	PortGroup types.String `tfsdk:"port_group"`
	Model     types.String `tfsdk:"model"`
	MAC       types.String `tfsdk:"mac"`
	Limit     types.String `tfsdk:"limit"`
}

func interfacesAttribute() schema.ListNestedAttribute {
	name := matching(`^[^,=]+$`, "a name without , and =") // the API would take the rest for options
	return schema.ListNestedAttribute{
		Optional: true, Computed: true, Description: "Its interfaces. If omitted, a new guest has one on the only network, and " +
			"others keep theirs.",
		Validators: []validator.List{listvalidator.NoNullValues()},
		NestedObject: schema.NestedAttributeObject{Attributes: map[string]schema.Attribute{
			"network": schema.StringAttribute{Required: true, Validators: name, Description: "A libvirt network or a bridge."},
			"vlan":    schema.Int64Attribute{Optional: true, Validators: between(1, 4094), Description: "The VLAN that the guest sees untagged."},
			"trunk": schema.SetAttribute{
				ElementType: types.Int64Type, Optional: true, Description: "The VLANs that it sees tagged.",
				Validators: []validator.Set{setvalidator.ValueInt64sAre(between(1, 4094)...)},
			},
			"port_group": schema.StringAttribute{Optional: true, Validators: name, Description: "A port group of the network."},
			"limit":      networkLimitAttribute(),
			"model": schema.StringAttribute{
				Optional: true, Computed: true, Validators: matching(`^[a-z0-9_-]+$`, "a model such as virtio"), Description: "Such as virtio.",
			},
			"mac": schema.StringAttribute{
				Optional: true, Computed: true, Description: "Its MAC address.",
				Validators: matching(`^[0-9a-f]{2}(:[0-9a-f]{2}){5}$`, "a MAC address in lower case, with colons"),
			},
		}},
	}
}

func nicType() attr.Type { return interfacesAttribute().NestedObject.Type() }

func (i nic) api() api.GuestInterface {
	return api.GuestInterface{
		MAC: i.MAC.ValueString(), Network: i.Network.ValueString(), Model: i.Model.ValueString(),
		VLAN: intOf(i.VLAN), Trunk: slices.Sorted(slices.Values(elements[int](i.Trunk))), PortGroup: i.PortGroup.ValueString(),
		Limit: networkLimitOf(i.Limit),
	}
}

// option returns the interface as the API takes it. A change keeps what it omits, so there the absent parts are named.
// It leaves out the limit.
func (i nic) option(change bool) string {
	a := i.api()
	if change {
		a.Limit = 0
	}
	option := a.String()
	if a.MAC != "" && !change {
		option += ",mac=" + a.MAC
	}
	for _, key := range []string{",vlan=", ",trunk=", ",portgroup="} {
		if change && !strings.Contains(a.Segment(), key) {
			option += key + "none"
		}
	}
	return option
}

func segment(i api.GuestInterface) string { return i.Network + i.Segment() }

// lacksNetwork reports whether the network of an element of interfaces is unknown.
func lacksNetwork(element attr.Value) bool {
	object, ok := element.(types.Object)
	return !ok || !known(fields[nic](object).Network)
}

// likeness rates how likely a wanted interface is an untouched present one; 0 rules that out. pinned are the addresses that the
// configuration has or had for particular interfaces.
func likeness(w nic, p api.GuestInterface, pinned []string) int {
	if w.MAC.ValueString() == p.MAC {
		return 8
	}
	if known(w.MAC) || segment(w.api()) != segment(p) || slices.Contains(pinned, p.MAC) {
		return 0
	}
	if cmp.Or(w.Model.ValueString(), "virtio") == p.Model {
		return 6
	}
	return 2
}

// align returns the most alike pairs that keep their order, as diff does. Of equal ones, it prefers those at the same index.
func align(wanted []nic, present []api.GuestInterface, pinned []string) []int {
	best := map[[2]int]int{} // the total likeness of the interfaces from these indexes on
	paired := func(n, i int) int {
		score := likeness(wanted[n], present[i], pinned)
		if score == 0 {
			return -1
		}
		if n == i {
			score++
		}
		return score + best[[2]int{n + 1, i + 1}]
	}
	for n := range slices.Backward(wanted) {
		for i := range slices.Backward(present) {
			best[[2]int{n, i}] = max(paired(n, i), best[[2]int{n + 1, i}], best[[2]int{n, i + 1}])
		}
	}
	pairs := slices.Repeat([]int{-1}, len(wanted))
	for n, i := 0, 0; n < len(wanted) && i < len(present); {
		switch best[[2]int{n, i}] {
		case paired(n, i):
			pairs[n] = i
			n++
			i++
		case best[[2]int{n + 1, i}]:
			n++
		default:
			i++
		}
	}
	return pairs
}

// pair returns the index of the present interface that each wanted one stands for, or -1. For those that align leaves, the MAC
// address decides, or else the network, and finally the order, if byOrder is set.
func pair(wanted []nic, present []api.GuestInterface, pinned []string, byOrder bool) []int {
	for _, w := range wanted {
		pinned = append(slices.Clip(pinned), w.MAC.ValueString())
	}
	pairs := align(wanted, present, pinned)
	for _, matches := range []func(nic, api.GuestInterface) bool{
		func(w nic, p api.GuestInterface) bool { return likeness(w, p, pinned) > 0 },
		func(w nic, p api.GuestInterface) bool { return likeness(w, p, nil) > 0 },
		func(w nic, _ api.GuestInterface) bool { return !known(w.MAC) && byOrder },
	} {
		for n, w := range wanted {
			for i, p := range present {
				if pairs[n] < 0 && !slices.Contains(pairs, i) && matches(w, p) {
					pairs[n] = i
				}
			}
		}
	}
	return pairs
}

// planInterfaces lets each interface keep its address and model, also if another one is inserted before it.
func planInterfaces(config, prior types.List, pinned []string) types.List {
	wanted := elements[nic](config)
	if config.IsNull() {
		return prior
	} else if len(wanted) == 0 {
		return config
	}
	var present []api.GuestInterface
	for _, i := range elements[nic](prior) {
		present = append(present, i.api())
	}
	for n, i := range pair(wanted, present, pinned, true) {
		mac, model := types.StringUnknown(), types.StringUnknown()
		if i >= 0 {
			mac, model = types.StringValue(present[i].MAC), text(types.StringNull(), present[i].Model)
		}
		wanted[n].MAC, wanted[n].Model = kept(wanted[n].MAC, mac, wanted[n].MAC), kept(wanted[n].Model, model, wanted[n].Model)
	}
	return listOf(nicType(), wanted)
}

// changeInterfaces adds the additions and removals to a, and returns the wanted interfaces with their addresses, and a command
// for each one that changes.
func changeInterfaces(prior, wanted []nic, present []api.GuestInterface, a *api.GuestSetArgs) (_ []nic, changes []api.GuestSetArgs) {
	pairs := pair(wanted, present, nil, false)
	for n, i := range pairs {
		w := &wanted[n]
		if i < 0 {
			if !known(w.MAC) { // without one, an interface on the same network would count as this one
				mac := net.HardwareAddr{0x52, 0x54, 0, 0, 0, 0}
				rand.Read(mac[3:])
				w.MAC = types.StringValue(mac.String())
			}
			a.AddNetworks = append(a.AddNetworks, w.option(false))
			continue
		}
		p := present[i]
		w.MAC = types.StringValue(p.MAC)
		limit := networkLimitOption(prior, *w, p)
		if limit != "" || segment(w.api()) != segment(p) || cmp.Or(w.Model.ValueString(), p.Model) != p.Model {
			changes = append(changes, api.GuestSetArgs{Guest: a.Guest, Interface: p.MAC, Network: w.option(true) + limit})
		}
	}
	for i, p := range present {
		if !slices.Contains(pairs, i) {
			a.RemoveNetworks = append(a.RemoveNetworks, p.MAC)
		}
	}
	return wanted, changes
}

// readInterfaces keeps the order of the state, which libvirt does not.
func readInterfaces(prior []nic, present []api.GuestInterface) types.List {
	index := func(p api.GuestInterface) int {
		i := slices.IndexFunc(prior, func(i nic) bool { return i.MAC.ValueString() == p.MAC })
		return (i + len(prior) + 1) % (len(prior) + 1) // a new one comes last
	}
	var all []nic
	for _, p := range slices.SortedStableFunc(slices.Values(present), func(a, b api.GuestInterface) int { return index(a) - index(b) }) {
		was := append(slices.Clone(prior), nic{})[index(p)]
		all = append(all, nic{
			Network: types.StringValue(p.Network), VLAN: number(was.VLAN, p.VLAN), Trunk: setOf(was.Trunk, types.Int64Type, p.Trunk),
			PortGroup: text(was.PortGroup, p.PortGroup), Model: text(was.Model, p.Model), MAC: types.StringValue(p.MAC),
			Limit: readNetworkLimit(was.Limit, p.Limit),
		})
	}
	return listOf(nicType(), all)
}
