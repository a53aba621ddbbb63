package overview

import (
	"cmp"
	"context"
	"errors"
	"os"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/peer/hosts"
)

// Clients poll the load every few seconds, so a slow host leaves a gap instead of delaying the others.
const (
	// GuestLoadTimeout bounds the wait for libvirt. It leaves time to report the host's own counters.
	GuestLoadTimeout = 3 * time.Second
	loadTimeout      = GuestLoadTimeout + time.Second
	// silentTimeout replaces loadTimeout for a host whose last query has failed, unless that was longer ago than silentFor.
	silentTimeout = 250 * time.Millisecond
	silentFor     = time.Minute
)

var errSilent = errors.New("the host does not answer")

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
	group := c.group(api.SortedSet(append([]string{c.Host}, live...)))
	answers, missing := hosts.Each(ctx, group, c.loadOf)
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

// loadOf asks one host. The call outlasts the wait for a silent host, so that a slow answer ends that state too.
func (c *Cluster) loadOf(ctx context.Context, host string) (api.HostLoad, error) {
	if host == c.Host {
		return c.localLoad(ctx, host, api.None{})
	}
	var abandon <-chan time.Time
	if c.isSilent(host) {
		abandon = time.After(silentTimeout)
	}

	var load api.HostLoad
	ended := make(chan error, 1)
	go func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), loadTimeout)
		defer cancel()
		var err error
		load, err = callLoad.Do(ctx, c.Peers, host, api.None{})
		if err != nil && ctx.Err() != nil {
			err = errSilent
		}
		if err != nil {
			c.failed.Store(host, time.Now())
		} else {
			c.failed.Delete(host)
		}
		ended <- err
	}()
	select {
	case err := <-ended:
		return load, err
	case <-abandon:
		return api.HostLoad{}, errSilent
	case <-ctx.Done():
		return api.HostLoad{}, ctx.Err()
	}
}

func (c *Cluster) isSilent(host string) bool {
	stored, _ := c.failed.Load(host)
	failedAt, hasFailed := stored.(time.Time)
	return hasFailed && time.Since(failedAt) < silentFor
}

func (c *Cluster) localLoad(ctx context.Context, _ string, _ struct{}) (api.HostLoad, error) {
	guests, unasked := c.Meters.Guests(ctx)
	load := api.HostLoad{Time: c.Now(), Guests: guests}
	var unread error
	load.Counters, load.CPUs, unread = hostCounters(os.DirFS(cmp.Or(c.Root, "/")))
	memory, unknown := placement.ReadMemory(c.Root)
	load.Memory = memory.Total
	load.MemoryUsed = max(memory.Total-memory.Free, 0)
	load.Problem = problem(errors.Join(unasked, unread, unknown))
	return load, nil
}
