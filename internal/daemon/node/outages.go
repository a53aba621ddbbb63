package node

import (
	"context"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/service/outage"
	"virtlvm/internal/service/signs"
)

// syncPatience bounds the wait for the entries of the other hosts before a query is answered.
const syncPatience = 3 * time.Second

func (n *Node) newOutages() *outage.Watch {
	return outage.New(outage.Options{
		Host: n.Host, Boot: n.BootID, Log: n.History, Peers: n.Peers, Now: n.Now, Uptime: n.Uptime, Monotonic: n.Monotonic,
		CallTimeout: func() time.Duration { return 2*n.Config().Peers.ConnectTimeout + 2*time.Second },
		Figures:     func() api.HostFigures { return signs.Figures(n.Config().Paths.Proc) },
		Runs:        n.openRuns,
	})
}

// openRuns returns the runs of the registered guests that have not ended, as this host has last read them.
func (n *Node) openRuns() (all []outage.Run) {
	for _, entry := range n.Registry.Entries() {
		if entry.Guest == nil || !entry.Guest.Run.Open {
			continue
		}
		host := entry.Guest.Run.Host
		all = append(all, outage.Run{Name: entry.Name, UUID: entry.UUID, Host: host.Name, Boot: host.Boot})
	}
	return all
}

// LostGuests returns the guests that were running here when an earlier boot ended, by the ID of that boot. Call it before any hook.
func (n *Node) LostGuests() (map[string][]api.OutageGuest, error) {
	d := n.Deps()
	defined, err := d.Definitions()
	lost := map[string][]api.OutageGuest{}
	for _, dom := range defined {
		if boot := d.Local().Runs.Read(dom.UUID).Boot; boot != "" && boot != n.BootID {
			lost[boot] = append(lost[boot], api.OutageGuest{Name: dom.Name, UUID: dom.UUID})
		}
	}
	return lost, err
}

// HostHistory answers api.RouteHostHistory.
func (n *Node) HostHistory(ctx context.Context, host string) (api.HostHistory, error) {
	ctx, cancel := context.WithTimeout(ctx, syncPatience)
	defer cancel()
	n.History.Sync(ctx)
	return n.Outages.History(host)
}
