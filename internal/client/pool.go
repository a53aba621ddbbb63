package client

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strings"
	"sync/atomic"

	"virtlvm/internal/api"
	"virtlvm/internal/base/version"
)

// maxAnswer limits the size of a response. It is far above that for 100,000 volumes.
const maxAnswer = 256 << 20

// maxLogins limits the SSH connections to a host. By default, sshd begins to drop logins when 10 are in progress.
const maxLogins = 4

// pool contains the connections to the first of several sockets that can be opened.
type pool struct {
	sockets []string
	where   string // "", or " on HOST" where the daemon is another host's
	origin  string // see api.HeaderOrigin; empty for a local daemon
	http    *http.Client
	// onlyIfDenied is set if a further socket is tried only for lack of permission.
	onlyIfDenied bool

	unchecked atomic.Bool // the release of the daemon has yet to be checked
}

func newPool(sockets []string) *pool {
	d := &pool{sockets: sockets}
	d.open(0, d.dial)
	return d
}

// newRemotePool connects to the daemon of another host.
func newRemotePool(dial func(context.Context) (net.Conn, error), name string) *pool {
	d := &pool{where: " on " + name, origin: origin()}
	d.open(maxLogins, func(ctx context.Context, _, _ string) (net.Conn, error) {
		conn, err := dial(ctx)
		if err != nil {
			return nil, &dialError{name, err}
		}
		return conn, nil
	})
	return d
}

// open prepares for up to limit connections, or any number if that is 0.
func (d *pool) open(limit int, dial func(ctx context.Context, network, addr string) (net.Conn, error)) {
	d.http = &http.Client{
		Transport: &http.Transport{DialContext: dial, DisableCompression: true, MaxConnsPerHost: limit, MaxIdleConnsPerHost: limit},
		// The daemon never redirects; following one would leave the socket.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// dialError is a connection that could not be made: nothing has been asked yet.
type dialError struct {
	socket string
	err    error
}

func (e *dialError) Error() string { return fmt.Sprintf("cannot connect to %s: %v", e.socket, e.err) }
func (e *dialError) Unwrap() error { return e.err }

// dial connects to the first socket that accepts. It reports the first failure, which concerns the main socket.
func (d *pool) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	var first error
	for _, socket := range d.sockets {
		var dialer net.Dialer
		conn, err := dialer.DialContext(ctx, "unix", socket)
		if err == nil {
			return conn, nil
		}
		if first == nil {
			first = &dialError{socket, err}
		}
		if d.onlyIfDenied && !errors.Is(err, fs.ErrPermission) {
			break
		}
	}
	return nil, first
}

func get[T any](ctx context.Context, c *Client, route string, query url.Values) (T, error) {
	return roundTrip[T](ctx, c.read, http.MethodGet, route, query, nil, nil)
}

func post[T any](ctx context.Context, c *Client, route string, body any) (T, error) {
	return roundTrip[T](ctx, c.write, http.MethodPost, route, nil, nil, body)
}

func roundTrip[T any](ctx context.Context, d *pool, method, route string, query url.Values, header http.Header, body any) (T, error) {
	var out T
	if route != api.RouteVersion {
		if err := d.checkRelease(ctx); err != nil {
			return out, err
		}
	}
	req, err := d.newRequest(ctx, method, route, query, body)
	if err != nil {
		return out, api.Errorf(api.KindInternal, "cannot build the request: %v", err)
	}
	maps.Copy(req.Header, header)
	// Nothing is sent without a connection, and another is taken only where nothing was written
	// to the last.
	changed := false
	req = req.WithContext(httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GetConn: func(string) { changed = false },
		GotConn: func(httptrace.GotConnInfo) { changed = method != http.MethodGet },
	}))
	resp, err := d.http.Do(req)
	if err != nil {
		return out, d.explain(ctx, changed, err)
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswer))
	if err != nil {
		return out, d.explain(ctx, changed, err)
	}
	if resp.StatusCode/100 != 2 {
		return out, refusal(resp, data)
	}
	if err := json.Unmarshal(data, &out); err != nil {
		return out, api.Errorf(api.KindInternal, "cannot decode the response of virtlvmd to %s %s: %v", method, route, err)
	}
	return out, nil
}

func (d *pool) newRequest(ctx context.Context, method, route string, query url.Values, body any) (*http.Request, error) {
	var content io.Reader
	if body != nil {
		data, err := json.Marshal(body)
		if err != nil {
			return nil, err
		}
		content = bytes.NewReader(data)
	}
	// The host part is needed by HTTP only; the dialer ignores it.
	u := url.URL{Scheme: "http", Host: "virtlvmd", Path: route, RawQuery: query.Encode()}
	req, err := http.NewRequestWithContext(ctx, method, u.String(), content)
	if err != nil {
		return nil, err
	}
	req.Header.Set("User-Agent", "virtlvm/"+version.Version)
	if d.origin != "" {
		req.Header.Set(api.HeaderOrigin, d.origin)
	}
	if token := displayOf(ctx); token != "" {
		req.Header.Set(api.HeaderDisplay, token)
	}
	if body != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	return req, nil
}

// refusal turns an answer that is not 2xx into the error it carries.
func refusal(resp *http.Response, data []byte) error {
	var e api.Error
	if json.Unmarshal(data, &e) == nil && e.Kind != "" && e.Message != "" {
		return &e
	}
	what := fmt.Sprintf("%s to %s %s", resp.Status, resp.Request.Method, resp.Request.URL.Path)
	if resp.StatusCode == http.StatusNotFound && !strings.HasPrefix(resp.Header.Get("Content-Type"), "application/json") {
		return api.Errorf(api.KindInternal, "virtlvmd responded with %s: the daemon may be a different version; see `virtlvm version`", what)
	}
	return api.Errorf(api.KindInternal, "virtlvmd responded with %s without an error message; see `journalctl -u virtlvmd`", what)
}
