package overview

import (
	"cmp"
	"context"
	"errors"
	"os"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/peer/hosts"
)

// Clients poll the load every few seconds, so a slow host leaves a gap instead of delaying the others.
const (
	// GuestLoadTimeout bounds the wait for libvirt. It leaves time to report the host's own counters.
	GuestLoadTimeout = 3 * time.Second
	loadTimeout      = GuestLoadTimeout + time.Second
)

// Meters are the sources of the load. None runs LVM.
type Meters struct {
	// Hosts lists the live hosts from a cache.
	Hosts func(context.Context) ([]string, error)
	// Guests reads the counters of this host's running guests, by UUID.
	Guests func(context.Context) (map[string]api.LoadCounters, error)
}

// Load answers api.RouteLoad.
func (c *Cluster) Load(ctx context.Context) (all []api.HostLoad) {
	live, unread := c.Meters.Hosts(ctx)
	tolerate.Log(ctx, "list the hosts", unread) // an unreadable lockspace is an alarm
	group := c.group(api.SortedSet(append([]string{c.Deps.Host}, live...)))
	ctx, cancel := context.WithTimeout(ctx, loadTimeout)
	defer cancel()
	answers, missing := hosts.Ask(ctx, group, c.Deps.Peers, callLoad, c.localLoad, api.None{})
	for _, host := range group.Names {
		load, answered := answers.Of(host)
		if !answered {
			load.Problem = problem(missing.Of(host))
		}
		load.Host = host
		all = append(all, load)
	}
	return all
}

func (c *Cluster) localLoad(ctx context.Context, _ string, _ struct{}) (api.HostLoad, error) {
	guests, unasked := c.Meters.Guests(ctx)
	load := api.HostLoad{Time: c.Deps.Now(), Guests: guests}
	var unread error
	load.Counters, load.CPUs, unread = hostCounters(os.DirFS(cmp.Or(c.Deps.Resolver.Root, "/")))
	load.Problem = problem(errors.Join(unasked, unread))
	return load, nil
}
