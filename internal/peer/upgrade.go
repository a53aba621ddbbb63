package peer

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"

	"virtlvm/internal/api"
	"virtlvm/internal/base/duplex"
	"virtlvm/internal/base/version"
)

// Console opens the console of a guest that runs on a host. The stream takes a connection of its own, and outlives ctx.
func (p *Peers) Console(ctx context.Context, name string, q api.ConsoleRequest) (io.ReadWriteCloser, error) {
	return p.upgrade(ctx, name, api.RoutePeerConsole, q)
}

// DelegatedConsole is Console for a delegate.
func (p *Peers) DelegatedConsole(ctx context.Context, name string, q api.DelegatedConsole) (io.ReadWriteCloser, error) {
	return p.upgrade(ctx, name, api.RoutePeerDelegatedConsole, q)
}

func (p *Peers) upgrade(ctx context.Context, name, route string, q any) (io.ReadWriteCloser, error) {
	l, err := p.link(name)
	if err != nil {
		return nil, err
	}
	body, _ := json.Marshal(q) // plain data
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://virtlvmd"+route, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set(api.HeaderRelease, version.Version)
	stream, status, refusal, err := duplex.Upgrade(l.transport, req, api.ConsoleProtocol)
	switch {
	case err != nil:
		return nil, l.explain(ctx, http.MethodGet, err) // it changes nothing
	case stream == nil:
		return nil, l.refusal(status, refusal)
	}
	return stream, nil
}
