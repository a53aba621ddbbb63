package silence

import (
	"context"
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/engine/volume"
)

// CheckName is lookup.Guest.CheckUnique for a guest that is registered, or will be. g is the result of a lookup of its name and UUID.
//
// If a silent host takes the name meanwhile, both guests remain, and each host that cannot define one of them reports that.
func (j Judge) CheckName(ctx context.Context, g lookup.Guest, name, uuid string) error {
	if err := g.CheckUnique(); api.KindOf(err) != api.KindUnknown {
		return err
	}
	j.Registry.Rescan(ctx) // a silent host announces no registration
	for _, e := range j.Registry.Entries() {
		if e.Name == name && e.UUID != uuid {
			return api.Errorf(api.KindInUse, "another guest named %s is registered; specify an unused name", name)
		}
	}

	hosts, err := j.recall(g.Hosts.Silent)
	if err != nil {
		return api.Errorf(api.KindUnknown, "cannot determine whether another host has a guest named %s: %v", name, err)
	}
	for _, host := range hosts {
		others := j.guestsOf(host, func(other volume.ReportedGuest) bool { return other.Name == name || other.UUID == uuid })
		if len(others) == 0 {
			continue
		}
		if others[0].UUID == uuid {
			return host.waits("it has an unregistered guest %s with the UUID %s", others[0].Name, uuid)
		}
		return api.Errorf(api.KindInUse, "another guest named %s already exists on %s, which does not answer; specify an unused name",
			name, host.name)
	}
	hosts.warn(ctx)
	return nil
}

// Wait returns the error for a command that needs a fact which only the silent hosts have, or nil if there are none. missing
// completes the sentence "cannot ask HOST, and ...".
func Wait(silent map[string]error, missing string) error {
	for _, name := range slices.Sorted(maps.Keys(silent)) {
		return silentHost{name: name, reason: silent[name]}.waits("%s", missing)
	}
	return nil
}

// NameUnrecorded is the argument of Wait for a new guest that cannot be registered.
const NameUnrecorded = "only it knows whether the name is free, because the new guest cannot be registered"
