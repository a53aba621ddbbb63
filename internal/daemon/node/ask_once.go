package node

import (
	"context"

	"virtlvm/internal/cluster/holders"
	"virtlvm/internal/peer/hosts"
)

// onceAsked is a transport with which a command or query waits only once for a silent host.
type onceAsked struct {
	holders.Peers
	once *hosts.Once
}

func askOnce(transport holders.Peers) holders.Peers {
	return onceAsked{Peers: transport, once: &hosts.Once{Via: transport}}
}

func (o onceAsked) Call(ctx context.Context, host, path string, in, out any) error {
	return o.once.Call(ctx, host, path, in, out)
}
