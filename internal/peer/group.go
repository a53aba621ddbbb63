package peer

import (
	"context"
	"net/http"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/peer/hosts"
)

// Group returns some other hosts, with the limits of peers.parallel and call_timeout.
func (p *Peers) Group(names []string) hosts.Group {
	cfg := p.Config()
	return hosts.Group{Names: names, Timeout: cfg.CallTimeout, Parallel: cfg.Parallel}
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
	hosts.Tell(ctx, p.Group(names), func(ctx context.Context, name string) error {
		l, err := p.link(name)
		if err != nil {
			return err
		}
		defer l.rest()
		_, err = l.once(ctx, http.MethodGet, api.RouteVersion, nil)
		return err
	})
}
