package peer

import (
	"context"
	"net/http"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
)

// Each calls fn for every host, limited by peers.parallel and with call_timeout for each, and waits for
// all calls. The result has an entry for every name: nil on success, or the context's error if the call
// was never started.
func (p *Peers) Each(ctx context.Context, names []string, fn func(ctx context.Context, name string) error) map[string]error {
	return p.EachWithin(ctx, p.Config().CallTimeout, names, fn)
}

// EachWithin is Each with another deadline for each host.
func (p *Peers) EachWithin(ctx context.Context, limit time.Duration, names []string, fn func(ctx context.Context, name string) error) map[string]error {
	results := make(map[string]error, len(names))
	var mu sync.Mutex
	var all errgroup.Group
	all.SetLimit(max(1, p.Config().Parallel))
	for _, name := range names {
		all.Go(func() error {
			err := ctx.Err()
			if err == nil {
				ctx, cancel := context.WithTimeout(ctx, limit)
				defer cancel()
				err = fn(ctx, name)
			}
			mu.Lock()
			defer mu.Unlock()
			results[name] = err
			return nil
		})
	}
	_ = all.Wait() //nolint:errcheck // errors are kept per host
	return results
}

// Connect opens a connection to each known host that has none, so that the next call need not wait for a login. It reports
// no failure; a call that needs the host does.
func (p *Peers) Connect(ctx context.Context) {
	peers, unread := p.List(ctx)
	tolerate.Log(ctx, "list the hosts", unread) // it may be incomplete
	names := make([]string, len(peers))
	for i, peer := range peers {
		names[i] = peer.Name
	}
	p.Each(ctx, names, func(ctx context.Context, name string) error {
		l, err := p.link(name)
		if err == nil {
			defer l.rest()
			_, err = l.once(ctx, http.MethodGet, api.RouteVersion, nil)
		}
		return err
	})
}
