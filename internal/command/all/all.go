// Package all assembles the types of journalled commands. Their work runs outside of the daemon, and their outcome
// is determined from what can be observed (status files, exit records, LV tags), never from process memory.
package all

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/view"
	"virtlvm/internal/command"
	backupcreate "virtlvm/internal/command/backup/create"
	backuppolicy "virtlvm/internal/command/backup/policy"
	"virtlvm/internal/command/backup/restore"
	"virtlvm/internal/command/guest"
	"virtlvm/internal/command/guest/migrate"
	"virtlvm/internal/command/guest/migrate/withvolumes"
	guestset "virtlvm/internal/command/guest/set"
	"virtlvm/internal/command/host"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/backups"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/locate"
	"virtlvm/internal/command/shared/loss"
	"virtlvm/internal/command/shared/provision"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/command/vg"
	"virtlvm/internal/command/volume/move"
)

// All returns every command type by its name, with its access and priority enforced.
func All(d deps.Deps) map[string]command.Kind {
	all := map[string]command.Kind{}
	for _, t := range Types(d) {
		k := kind.CatchingUp(t.Kind.(typed), func(ctx context.Context, uuid string) error { return d.Registry.CatchUp(ctx, uuid) })
		if t.Outdated != 0 {
			k = naming{k, d, t.Outdated}
		}
		if t.Redefines {
			k = redefining{k, d}
		}
		if t.Locks != 0 {
			k = locking{k, d, t.Locks}
		}
		if !t.Access.Members {
			k = rootOnly{k, cmp.Or(t.Access.Action, "run "+t.Name)}
		}
		if t.Preempts {
			k = urgent{k, d, t.Name, t.Obstacles}
		}
		all[t.Name] = k
	}
	return all
}

// typed is embedded by each rule that this package adds to a type.
type typed = kind.Kind

type rootOnly struct {
	typed
	action string
}

func (k rootOnly) Plan(ctx context.Context, args json.RawMessage) (command.Plan, error) {
	if !command.ByRoot(ctx) {
		return command.Plan{}, refuse.RootOnly("%s", k.action)
	}
	return k.typed.Plan(ctx, args)
}

// urgent implements command.Preempter.
type urgent struct {
	typed
	deps      deps.Deps
	name      string
	obstacles command.Preempter // besides the scheduled backups; may be nil
}

// claim selects the scheduled work that gives way to a request.
func (k urgent) claim(args json.RawMessage) (claim backupcreate.Claim, hasClaim bool) {
	var subject struct{ Guest, Host string }
	if json.Unmarshal(args, &subject) != nil {
		return claim, false
	}
	hasClaim = subject.Guest != "" || subject.Host != "" || k.name == api.KindClusterShutdown
	return backupcreate.Claim{Guest: subject.Guest, Host: subject.Host, For: k.name}, hasClaim
}

func (k urgent) IsObstructed(ctx context.Context, args json.RawMessage) bool {
	if claim, hasClaim := k.claim(args); hasClaim && backupcreate.WouldYield(ctx, k.deps, claim) {
		return true
	}
	return k.obstacles != nil && k.obstacles.IsObstructed(ctx, args)
}

func (k urgent) Preempt(ctx context.Context, args json.RawMessage) {
	if claim, hasClaim := k.claim(args); hasClaim {
		backupcreate.Yield(ctx, k.deps, claim)
	}
	if k.obstacles != nil {
		k.obstacles.Preempt(ctx, args)
	}
}

// PeerRoutes lists the requests that commands on other hosts send to this one.
func PeerRoutes(d deps.Deps) []api.PeerRoute {
	routes := slices.Concat(
		d.Placement().PeerRoutes(), d.Editor().PeerRoutes(),
		locate.PeerRoutes(d), host.PeerRoutes(d), provision.PeerRoutes(d), guest.PeerRoutes(d),
		migrate.PeerRoutes(d), withvolumes.PeerRoutes(d), move.PeerRoutes(d), backups.PeerRoutes(d),
		[]api.PeerRoute{backupcreate.PeerRoute(d), backuppolicy.PeerRoute(d), restore.PeerRoute(d)},
		[]api.PeerRoute{d.Lookup().PeerRoute(), guestset.PeerRoute(d), vg.PeerRoute(d), loss.PeerRoute(d), restore.CopyRoute(d)},
		[]api.PeerRoute{deps.DepthsOf(d).PeerRoute()},
	)
	for i, route := range routes {
		routes[i].Handle = func(ctx context.Context, peer string, decode func(any) error) (any, error) {
			return route.Handle(view.New(command.AsDaemon(ctx)), peer, decode)
		}
	}
	return routes
}
