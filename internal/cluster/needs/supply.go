package needs

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/objects"
	"virtlvm/internal/peer/hosts"
)

var callSupply = api.PeerCall[supplyRequest, []Supplied]{Path: "/v1/peer/needs/supply", Feature: api.FeatureHostFailures}

type supplyRequest struct {
	Set       objects.Set `json:"set"`
	IsPreview bool        `json:"is_preview,omitempty"`
}

// Supplied tells what a host had of an object from a backup.
type Supplied struct {
	Ref objects.Ref `json:"ref"`
	// WasMissing means that the host lacked it, and Differs that it has another one with the name.
	WasMissing bool `json:"was_missing,omitempty"`
	Differs    bool `json:"differs,omitempty"`
	// IsInactive is set for an equal network that has not been started.
	IsInactive bool `json:"is_inactive,omitempty"`
	// Problem is why the object is not usable.
	Problem string `json:"problem,omitempty"`
}

// Supply defines filters and networks on each live host that lacks their names, and starts the networks. It replaces nothing, so it
// can be repeated.
func (k *Keeper) Supply(ctx context.Context, set objects.Set, isPreview bool) (hosts.Answers[[]Supplied], hosts.Missing) {
	request := supplyRequest{Set: set, IsPreview: isPreview}
	answers, missing := hosts.Ask(ctx, k.Hosts(ctx).Within(longPause), k.Peers, callSupply, k.answerSupply, request)
	return answers, missing.Except(hosts.Down)
}

func (k *Keeper) answerSupply(ctx context.Context, caller string, q supplyRequest) ([]Supplied, error) {
	if err := k.checkMember(ctx, caller); err != nil {
		return nil, err
	}
	var all []Supplied
	supply := func(ref objects.Ref, xml string, add func(context.Context, *Supplied, string, bool) error) {
		found := Supplied{Ref: ref}
		if err := add(ctx, &found, xml, q.IsPreview); err != nil {
			found.Problem = api.OneLine(err.Error())
		}
		all = append(all, found)
	}
	for _, name := range slices.Sorted(maps.Keys(q.Set.Filters)) {
		supply(objects.FilterRef(name), q.Set.Filters[name], k.supplyFilter)
	}
	for _, name := range slices.Sorted(maps.Keys(q.Set.Networks)) {
		supply(objects.Ref{Kind: objects.KindNetwork, ID: name}, q.Set.Networks[name], k.supplyNetwork)
	}
	return all, ctx.Err()
}

// errOtherName refuses a definition with which libvirt would replace an object that nobody has looked at.
var errOtherName = errors.New("its definition has another name")

func (k *Keeper) supplyFilter(ctx context.Context, found *Supplied, xml string, isPreview bool) error {
	saved, err := objects.ParseFilter(xml)
	if err != nil {
		return err
	}
	if saved.Name != found.Ref.ID {
		return errOtherName
	}
	present, err := k.describeFilter(saved.Name)
	if err != nil {
		return err
	}
	found.WasMissing = present.Proof == ""
	found.Differs = !found.WasMissing && present.Proof != saved.Digest
	if isPreview || !found.WasMissing {
		return nil
	}
	return k.Libvirt.AddFilter(ctx, saved.Name, xml)
}

func (k *Keeper) supplyNetwork(ctx context.Context, found *Supplied, xml string, isPreview bool) error {
	saved, err := objects.ParseNetwork(xml)
	if err != nil {
		return err
	}
	if saved.Name != found.Ref.ID {
		return errOtherName
	}
	present, err := k.Files.Networks()
	if err != nil {
		return err
	}
	i := slices.IndexFunc(present, func(n objects.Network) bool { return n.Name == saved.Name })
	found.WasMissing = i < 0
	found.Differs = i >= 0 && present[i].Digest != saved.Digest
	found.IsInactive = i >= 0 && !found.Differs && !present[i].Active
	if !found.WasMissing && !found.IsInactive {
		return nil
	}

	if err := k.checkLinks(saved); err != nil || isPreview {
		return err
	}
	if found.WasMissing {
		if err := k.addNetwork(ctx, saved, present); err != nil {
			return err
		}
	}
	return k.Libvirt.StartNetwork(ctx, saved.Name)
}

// checkLinks fails unless this host has the interfaces that a network refers to.
func (k *Keeper) checkLinks(network objects.Network) error {
	for _, link := range network.Links {
		exists, err := k.Files.HasLink(link)
		if err != nil {
			return err
		}
		if !exists {
			return fmt.Errorf("it needs the bridge or interface %s; create that, or use --map-network", link)
		}
	}
	return nil
}

// addNetwork also enables the autostart, because a guest must be able to start after a reboot of the host.
func (k *Keeper) addNetwork(ctx context.Context, network objects.Network, present []objects.Network) error {
	xml, err := network.Beside(present)
	if err != nil {
		return err
	}
	if err := k.Libvirt.AddNetwork(ctx, network.Name, xml); err != nil {
		return err
	}
	return k.Libvirt.AutostartNetwork(ctx, network.Name)
}
