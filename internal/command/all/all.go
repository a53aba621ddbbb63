// Package all assembles the types of journalled commands. Their work runs outside of the daemon, and their outcome
// is determined from what can be observed (status files, exit records, LV tags), never from process memory.
package all

import (
	"context"
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/view"
	"virtlvm/internal/command"
	"virtlvm/internal/command/backup"
	"virtlvm/internal/command/clone"
	"virtlvm/internal/command/deletion"
	"virtlvm/internal/command/deps"
	"virtlvm/internal/command/guest"
	"virtlvm/internal/command/hosting"
	"virtlvm/internal/command/importer"
	"virtlvm/internal/command/membership"
	"virtlvm/internal/command/migrate"
	"virtlvm/internal/command/move"
	"virtlvm/internal/command/policies"
	"virtlvm/internal/command/provision"
	"virtlvm/internal/command/rename"
	"virtlvm/internal/command/restore"
	"virtlvm/internal/command/selftest"
	"virtlvm/internal/command/snapshot"
	"virtlvm/internal/command/vg"
	"virtlvm/internal/command/volume"
)

// All returns every command type by its name.
func All(d deps.Deps) map[string]command.Kind {
	all := volume.Kinds(d)
	maps.Copy(all, backup.Kinds(d))
	maps.Copy(all, restore.Kinds(d))
	maps.Copy(all, policies.Kinds(d))
	maps.Copy(all, clone.Kinds(d))
	maps.Copy(all, deletion.Kinds(d))
	maps.Copy(all, importer.Kinds(d))
	maps.Copy(all, provision.Kinds(d))
	maps.Copy(all, guest.Kinds(d))
	maps.Copy(all, hosting.Kinds(d))
	maps.Copy(all, membership.Kinds(d))
	maps.Copy(all, move.Kinds(d))
	maps.Copy(all, rename.Kinds(d))
	maps.Copy(all, selftest.Kinds(d))
	maps.Copy(all, snapshot.Kinds(d))
	maps.Copy(all, vg.Kinds(d))
	return prioritize(d, restrict(all))
}

// PeerRoutes lists the requests that commands on other hosts send to this one.
func PeerRoutes(d deps.Deps) []api.PeerRoute {
	routes := slices.Concat(d.Placement().PeerRoutes(), hosting.PeerRoutes(d), provision.PeerRoutes(d), guest.PeerRoutes(d), migrate.PeerRoutes(d), move.PeerRoutes(d), d.Updater().PeerRoutes(),
		[]api.PeerRoute{d.Lookup().PeerRoute(), vg.PeerRoute(d), backup.PeerRoute(d), policies.PeerRoute(d)})
	for i, route := range routes {
		routes[i].Handle = func(ctx context.Context, peer string, decode func(any) error) (any, error) {
			return route.Handle(view.New(ctx), peer, decode)
		}
	}
	return routes
}
