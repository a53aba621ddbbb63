package host

import (
	"context"
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/needs"
	"virtlvm/internal/libvirt/objects"
	"virtlvm/internal/peer/hosts"
)

// networkCopy is a network of another host.
type networkCopy struct {
	objects.Network
	host string
}

// syncNetworks defines and starts the networks on which the other hosts agree. It changes no definition that this host has.
func (v *visit) syncNetworks(ctx context.Context, inventories hosts.Answers[needs.Inventory]) {
	own, _ := inventories.Of(v.Host)
	byName := map[string][]networkCopy{}
	for _, answer := range inventories {
		for _, network := range answer.Value.Networks {
			if answer.Host != v.Host {
				byName[network.Name] = append(byName[network.Name], networkCopy{network, answer.Host})
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		v.syncNetwork(ctx, byName[name], own.Networks)
	}
}

func (v *visit) syncNetwork(ctx context.Context, copies []networkCopy, own []objects.Network) {
	model := copies[0]
	object := "network " + model.Name
	var local objects.Network
	if i := slices.IndexFunc(own, func(n objects.Network) bool { return n.Name == model.Name }); i >= 0 {
		local = own[i]
	}

	isDefined := local.Name != ""
	if isDefined && !slices.ContainsFunc(copies, func(c networkCopy) bool { return c.Digest == local.Digest }) {
		v.leave("%s differs from that of %s, and is left as it is; compare them with %s",
			object, model.host, api.Advise("virsh net-dumpxml %s", model.Name))
		return
	}
	differing := slices.IndexFunc(copies, func(c networkCopy) bool { return c.Digest != model.Digest })
	if differing >= 0 && !isDefined {
		v.leave("%s differs between %s and %s, so it is not copied; define it with %s",
			object, model.host, copies[differing].host, api.Advise("virsh net-define"))
		return
	}
	if !isDefined {
		local = objects.Network{Links: model.Links}
		if !v.apply(syncChange{defined, object, "from " + model.host}, func() error { return v.defineNetwork(ctx, model.Network) }) {
			return
		}
	}

	if !local.Autostart && slices.ContainsFunc(copies, func(c networkCopy) bool { return c.Autostart }) {
		v.apply(syncChange{autostarted, object, ""}, func() error { return v.Needs.Libvirt.AutostartNetwork(ctx, model.Name) })
	}
	hasLinks := v.checkLinks(object, local.Links)
	if hasLinks && !local.Active && slices.ContainsFunc(copies, func(c networkCopy) bool { return c.Active }) {
		v.apply(syncChange{started, object, ""}, func() error { return v.Needs.Libvirt.StartNetwork(ctx, model.Name) })
	}
}

// defineNetwork reads the local networks again, because libvirt may have chosen a bridge for the previous one.
func (v *visit) defineNetwork(ctx context.Context, network objects.Network) error {
	present, err := v.Needs.Files.Networks()
	if err != nil {
		return err
	}
	xml, err := network.Beside(present)
	if err != nil {
		return err
	}
	return v.Needs.Libvirt.AddNetwork(ctx, network.Name, xml)
}

// checkLinks reports whether this host has the interfaces that a network refers to.
func (v *visit) checkLinks(object string, links []string) bool {
	hasAll := true
	for _, link := range links {
		exists, err := v.Needs.Files.HasLink(link)
		if err != nil || !exists {
			v.leave("%s needs the bridge or interface %s; create it, and run %s", object, link, api.Advise("virtlvm host sync %s", v.Host))
			hasAll = false
		}
	}
	return hasAll
}
