package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"virtlvm/internal/api"
)

// preambleTimeout bounds the wait for the first line on a peer connection; a relay writes
// it at once.
const preambleTimeout = 5 * time.Second

// maxPreamble is "PEER ", the longest name of a host, and a newline.
const maxPreamble = len(api.PeerPreamble) + 63 + 1

// PeerListener wraps the peer socket, on which the first line of each connection names the calling host. The name
// is trusted because only root can connect, and the forced command in authorized_keys binds it to the peer's key.
func PeerListener(l net.Listener) net.Listener { return peerListener{l} }

type peerListener struct{ net.Listener }

func (l peerListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &peerConn{Conn: conn}, nil
}

// peerConn reads the preamble on the connection's own goroutine, so that a stalled peer cannot block Accept.
type peerConn struct {
	net.Conn
	once sync.Once
	name string // valid once a read has returned without error
	bad  error
	read deadline
}

// deadline is the HTTP server's read deadline, which is restored after the preamble.
type deadline struct {
	mu sync.Mutex
	at time.Time
}

// Read reads what follows the first line.
func (c *peerConn) Read(b []byte) (int, error) {
	c.once.Do(c.introduce)
	if c.bad != nil {
		// Not c.bad itself: the HTTP server would answer it a second time.
		return 0, io.EOF
	}
	return c.Conn.Read(b)
}

// SetReadDeadline bounds reads.
func (c *peerConn) SetReadDeadline(t time.Time) error {
	c.read.mu.Lock()
	defer c.read.mu.Unlock()
	c.read.at = t
	return c.Conn.SetReadDeadline(t)
}

// SetDeadline bounds reads and writes.
func (c *peerConn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

// introduce reads the preamble and reports an invalid one as an HTTP error.
func (c *peerConn) introduce() {
	if c.bad = c.Conn.SetReadDeadline(time.Now().Add(preambleTimeout)); c.bad != nil {
		return
	}
	c.name, c.bad = readPreamble(c.Conn)
	if c.bad != nil {
		refuse(c.Conn, badRequest("%v", c.bad))
		return
	}
	c.read.mu.Lock()
	defer c.read.mu.Unlock()
	c.bad = c.Conn.SetReadDeadline(c.read.at)
}

// readPreamble reads byte by byte: what comes after the line is HTTP.
func readPreamble(conn net.Conn) (string, error) {
	line := make([]byte, 0, maxPreamble)
	for len(line) < maxPreamble {
		var b [1]byte
		if _, err := conn.Read(b[:]); err != nil {
			return "", fmt.Errorf("cannot read the peer's host name: %w", err)
		}
		if b[0] == '\n' {
			break
		}
		line = append(line, b[0])
	}
	name, ok := strings.CutPrefix(string(line), api.PeerPreamble)
	if !ok {
		return "", fmt.Errorf("%s only accepts relayed connections from peers; use %s", api.PeerSocketPath, api.SocketPath)
	}
	return name, api.CheckHostName(name)
}

// HTTPPeer returns the HTTP server for a PeerListener.
func (s *Server) HTTPPeer() *http.Server {
	srv := s.newHTTP(peerReadTimeout, -1) // peers keep idle connections open
	srv.ConnState = s.peerConnState
	srv.ConnContext = func(ctx context.Context, conn net.Conn) context.Context {
		var c caller
		if p, ok := conn.(*peerConn); ok {
			c = s.identify(p.Conn)
			c.peer = p
		}
		return context.WithValue(ctx, callerKey{}, c)
	}
	return srv
}

// peerConns counts the open connections of each peer.
type peerConns struct {
	mu   sync.Mutex
	by   map[net.Conn]string
	open map[string]int
}

// peerConnState notes that a host has introduced itself, or that its connection has ended.
func (s *Server) peerConnState(conn net.Conn, state http.ConnState) {
	p, ok := conn.(*peerConn)
	if state == http.StateHijacked { // by a console
		state = http.StateClosed
	}
	if !ok || s.PeerConns == nil || state != http.StateActive && state != http.StateClosed {
		return
	}
	c := &s.conns
	c.mu.Lock()
	defer c.mu.Unlock() // held during the callback to keep the counts in order
	if c.by == nil {
		c.by, c.open = map[net.Conn]string{}, map[string]int{}
	}
	name, known := c.by[conn]
	switch {
	case state == http.StateActive && !known && p.name != "":
		// The name was read before the request that makes the connection active.
		name, c.by[conn] = p.name, p.name
		c.open[name]++
	case state == http.StateClosed && known:
		delete(c.by, conn)
		c.open[name]--
	default:
		return
	}
	s.PeerConns(name, c.open[name])
}

// peerName returns the calling host, or "" for a local client.
func (c caller) peerName() string {
	if c.peer == nil {
		return ""
	}
	return c.peer.name
}

// mayPeer restricts callers on the peer socket to the peer routes.
func (s *Server) mayPeer(ctx context.Context, c caller, need Access) error {
	switch {
	case need == AccessAny:
		return nil
	case need != AccessPeer:
		return api.NewError(api.KindForbidden, "this route is not available to peers; use "+api.SocketPath+" locally, or `virtlvm --host` remotely")
	case !c.isRoot():
		return api.NewError(api.KindForbidden, "the peer socket requires root")
	case s.PeerAllowed == nil:
		return nil
	}
	return s.PeerAllowed(ctx, c.peerName())
}

func (s *Server) peers(r *http.Request) (any, error) {
	if s.Peers == nil {
		return api.Peers{Host: s.Version.Host, Peers: []api.Peer{}}, nil
	}
	return s.Peers(r.Context())
}

func (s *Server) peerRoutes() (routes []route) {
	for _, p := range s.PeerRoutes {
		routes = append(routes, route{"POST " + p.Path, AccessPeer, func(r *http.Request) (any, error) {
			return p.Handle(r.Context(), callerOf(r.Context()).peerName(), func(q any) error { return decode(r, p.MaxBody, q) })
		}})
	}
	return routes
}

// ofSupportedRelease makes a route of the peer socket refuse a host before api.OldestPeer. That host still gets the version,
// and then this answer to each request, so it never takes this one for failed.
func ofSupportedRelease(r route) route {
	if r.access != AccessPeer {
		return r
	}
	handle := r.handle
	r.handle = func(req *http.Request) (any, error) {
		if req.Header.Get(api.HeaderRelease) == "" {
			return nil, api.RefuseUnstatedRelease(callerOf(req.Context()).peerName())
		}
		return handle(req)
	}
	return r
}

// heard wraps a handler so that every request from a peer is first reported. The handler of claims records the contact
// itself, together with the caller's boot ID.
func (s *Server) heard(r route) func(*http.Request) (any, error) {
	if s.Heard == nil || r.pattern == "POST "+api.CallClaims.Path {
		return r.handle
	}
	return func(req *http.Request) (any, error) {
		if peer := callerOf(req.Context()).peerName(); peer != "" {
			if err := s.Heard(req.Context(), peer); err != nil {
				return nil, err
			}
		}
		return r.handle(req)
	}
}
