package locate

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/peer/hosts"
)

// callLive describes a guest that a host runs.
var callLive = api.PeerCall[placement.Guest, LiveGuest]{Path: "/v1/peer/placement/live"}

// PeerRoutes lists the requests with which other hosts ask about the guests that run here.
func PeerRoutes(d deps.Deps) []api.PeerRoute {
	k := Locator{Deps: d}
	return []api.PeerRoute{
		placement.CallLoad.Handle(k.load),
		callLive.Handle(func(ctx context.Context, _ string, g placement.Guest) (LiveGuest, error) {
			return k.Examine(ctx, k.Host, g.Name)
		}),
		callStopped.Handle(k.hasAcceptedStop),
	}
}

// Loads asks the live hosts for their memory and their running guests. missing has the error of each that does not answer.
func Loads(ctx context.Context, d deps.Deps) (loads []placement.Load, missing map[string]error) {
	k := Locator{Deps: d}
	group := hosts.Group{Self: k.Host, Names: api.SortedSet(k.LiveHosts(ctx).Names)}
	answers, silent := hosts.Each(ctx, group, k.loadOf)
	for _, answer := range answers {
		answer.Value.Host = answer.Host
		loads = append(loads, answer.Value)
	}
	return loads, silent.ByHost()
}

// loadOf asks a host, once for all previews of a batch. The caller may change the result.
func (k Locator) loadOf(ctx context.Context, host string) (placement.Load, error) {
	type key struct{ host string }
	load, err := view.ReadInBatch(ctx, key{host}, func() (placement.Load, error) {
		if host == k.Host {
			return k.load(ctx, host, api.None{})
		}
		return k.Placement().LoadOf(ctx, k.Peers, host)
	})
	load.Guests = slices.Clone(load.Guests)
	return load, err
}

func (k Locator) load(context.Context, string, api.None) (placement.Load, error) {
	return k.Placement().Load()
}

// LiveGuest is a running guest that can migrate. Its definition can contain passwords.
type LiveGuest struct {
	placement.Guest
	Persistent bool `json:"persistent"`
}

// Examine describes a guest that runs on a host, or returns why no other host could receive it.
func (k Locator) Examine(ctx context.Context, host, name string) (live LiveGuest, _ error) {
	if host != k.Host {
		return callLive.Do(ctx, k.Peers, host, placement.Guest{Name: name})
	}
	g, err := k.Local().Running(name)
	if err != nil {
		return live, err
	}
	dom, err := domain.ParseStatus(g.XML)
	if err != nil {
		return live, err
	}
	if len(dom.MigrationBlockers) > 0 {
		return live, errors.New(strings.Join(dom.MigrationBlockers, "; "))
	}
	if why := k.Resolver.TPMBlocker(dom); why != "" {
		return live, errors.New(why)
	}
	n, unread := domain.CountSnapshots(filepath.Join(k.Dirs.Metadata, "snapshot"), name)
	if unread != nil {
		return live, unread
	}
	if n > 0 {
		return live, api.Errorf(api.KindInternal, "libvirt does not migrate a guest with its own snapshots; see %s",
			api.Advise("virsh snapshot-delete"))
	}
	defined, err := k.Local().Defined(name)
	if err != nil {
		return live, err
	}
	definition, err := g.Definition()
	return LiveGuest{k.Placement().Live(ctx, name, definition), defined != nil}, err
}
