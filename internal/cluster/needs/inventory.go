package needs

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/objects"
	"virtlvm/internal/peer/hosts"
)

var callInventory = api.PeerCall[api.None, Inventory]{
	Path: "/v1/peer/needs/inventory", Feature: api.FeatureHostFailures, MaxBody: api.MaxSmallRequest,
}.Or(func(context.Context, string) (Inventory, error) { return Inventory{IsOutdated: true}, nil })

// Inventory lists the persistent secrets and networks of a host, whether or not a guest needs them.
type Inventory struct {
	Secrets  []objects.Secret  `json:"secrets,omitempty"` // those with a value
	Networks []objects.Network `json:"networks,omitempty"`
	// IsOutdated means that the host has release 0.6.0, which lists nothing.
	IsOutdated bool `json:"-"`
}

// Inventories asks all hosts, including this one.
func (k *Keeper) Inventories(ctx context.Context) (hosts.Answers[Inventory], hosts.Missing) {
	return hosts.Ask(ctx, k.Hosts(ctx).Within(callTimeout), k.Peers, callInventory, k.answerInventory, api.None{})
}

func (k *Keeper) answerInventory(context.Context, string, api.None) (Inventory, error) {
	secrets, err := k.Files.Secrets()
	if err != nil {
		return Inventory{}, err
	}
	networks, err := k.Files.Networks()
	if err != nil {
		return Inventory{}, err
	}
	secrets = slices.DeleteFunc(secrets, func(secret objects.Secret) bool { return !secret.HasValue || secret.Ephemeral })
	return Inventory{Secrets: secrets, Networks: networks}, nil
}
