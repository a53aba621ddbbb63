package watch

import (
	"context"
	"log/slog"
	"net/netip"
	"time"
)

// Polling intervals.
const (
	// learnPause is the route refresh interval. Routes can change without a link or address event.
	learnPause = 30 * time.Second
	retryPause = 10 * time.Second // between subscription attempts
)

// Network monitors the local routes to other hosts.
type Network struct {
	// Hosts returns the hosts to monitor and their addresses.
	Hosts func(context.Context) map[string][]netip.Addr
	// Lost is called when the link or address used to reach a host goes down.
	Lost func(host string)
	// Back is called when any link or address comes up.
	Back  func()
	Log   *slog.Logger
	After func(time.Duration) <-chan time.Time // default time.After

	kernel kernel           // default the kernel of this host
	ways   map[string][]way // by host
}

// way is the outgoing link and source address of a route.
type way struct {
	link   int
	source netip.Addr
}

// change is a link or address event.
type change struct {
	link int
	addr netip.Addr // invalid: the link as a whole
	gone bool
}

// touches reports whether a change affects the route.
func (w way) touches(c change) bool {
	return w.link == c.link && (!c.addr.IsValid() || c.addr == w.source)
}

// kernel abstracts rtnetlink.
type kernel interface {
	// subscribe delivers changes until done is closed. It closes the channel if events may have been
	// lost.
	subscribe(done <-chan struct{}) (<-chan change, error)
	route(to netip.Addr) (way, error)
	// whole reports whether the route's link and address are up.
	whole(way) (bool, error)
}

// Run watches until ctx ends.
func (n *Network) Run(ctx context.Context) {
	if n.After == nil {
		n.After = time.After
	}
	if n.kernel == nil {
		n.kernel = rtnetlink{}
	}
	n.ways = map[string][]way{}
	for ctx.Err() == nil {
		if err := n.listen(ctx); err != nil {
			n.Log.Warn("cannot watch network changes; will retry", "err", err)
			select {
			case <-n.After(retryPause):
			case <-ctx.Done():
			}
		}
	}
}

// listen listens until the kernel may have dropped something.
func (n *Network) listen(ctx context.Context) error {
	done := make(chan struct{})
	defer close(done)
	changes, err := n.kernel.subscribe(done)
	// Catch up on changes from before the subscription.
	n.rescan()
	if err != nil {
		return err
	}
	n.learn(ctx)
	for {
		select {
		case c, open := <-changes:
			if !open {
				n.Log.Debug("network changes may have been missed; rescanning")
				return nil
			}
			n.take(c)
		case <-n.After(learnPause):
			n.learn(ctx)
		case <-ctx.Done():
			return nil
		}
	}
}

func (n *Network) take(c change) {
	if !c.gone {
		n.Back()
		return
	}
	for host, ways := range n.ways {
		for _, w := range ways {
			if w.touches(c) {
				n.Lost(host)
				break
			}
		}
	}
}

// rescan verifies the known routes.
func (n *Network) rescan() {
	for host, ways := range n.ways {
		for _, w := range ways {
			if whole, err := n.kernel.whole(w); err == nil && !whole {
				n.Lost(host)
				break
			}
		}
	}
}

// learn refreshes the routes. A host that is currently unroutable keeps its previous ones.
func (n *Network) learn(ctx context.Context) {
	hosts := n.Hosts(ctx)
	for host := range n.ways {
		if _, wanted := hosts[host]; !wanted {
			delete(n.ways, host)
		}
	}
	for host, addrs := range hosts {
		var ways []way
		for _, addr := range addrs {
			if w, err := n.kernel.route(addr); err == nil {
				ways = append(ways, w)
			}
		}
		if len(ways) > 0 {
			n.ways[host] = ways
		}
	}
}
