package client

import (
	"context"
	"io"
	"net/http"
	"net/url"

	"virtlvm/internal/api"
	"virtlvm/internal/base/duplex"
)

// Console opens the console of a guest on any host. The stream outlives ctx.
func (c *Client) Console(ctx context.Context, q api.ConsoleRequest) (io.ReadWriteCloser, error) {
	req, err := c.write.newRequest(ctx, http.MethodPost, api.RouteGuestConsole, nil, q)
	if err != nil {
		return nil, err
	}
	stream, status, body, err := duplex.Upgrade(c.write.http.Transport, req, api.ConsoleProtocol)
	switch {
	case err != nil:
		return nil, c.write.explain(ctx, false, err)
	case stream == nil:
		return nil, refusal(&http.Response{StatusCode: status, Status: http.StatusText(status), Request: req}, body)
	}
	return stream, nil
}

// GuestSettings describes the definition of a guest.
func (c *Client) GuestSettings(ctx context.Context, guest string) (api.GuestSettings, error) {
	return get[api.GuestSettings](ctx, c, api.RouteGuestSettings, url.Values{"guest": {guest}})
}
