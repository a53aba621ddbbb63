package server

import (
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"virtlvm/internal/base/tolerate"
)

// HTTP returns the HTTP server of the read-write or the read-only socket.
func (s *Server) HTTP(writable bool) *http.Server {
	sock := &socket{writable: writable, limits: newLimits(writable), identify: s.identify}
	srv := s.newHTTP(sock.limits.readTimeout, idleTimeout)
	srv.ConnContext, srv.ConnState = sock.admit, sock.connState
	if !writable { // readers must not delay a restart
		srv.RegisterOnShutdown(func() { time.AfterFunc(closeDelay, func() { _ = srv.Close() }) })
	}
	return srv
}

// HTTPAs is HTTP for a simulated read-only socket, on which every caller is a user with some groups.
func (s *Server) HTTPAs(uid uint32, groups ...uint32) *http.Server {
	s.identify = func(net.Conn) caller { return caller{known: true, uid: uid, groups: groups} }
	return s.HTTP(false)
}

func (s *Server) newHTTP(read, idle time.Duration) *http.Server {
	srv := &http.Server{
		Handler:           s.mux,
		MaxHeaderBytes:    MaxHeaderBytes,
		ReadHeaderTimeout: headerTimeout,
		ReadTimeout:       read,
		WriteTimeout:      writeTimeout, // renewed before each write, so it does not bound the handler
		IdleTimeout:       idle,
		ErrorLog:          slog.NewLogLogger(s.Log.Handler(), slog.LevelDebug),
		BaseContext:       func(net.Listener) context.Context { return tolerate.WithLog(context.Background(), s.Log) },
	}
	srv.RegisterOnShutdown(s.stop)
	return srv
}

// socket admits the connections of one client socket.
type socket struct {
	writable bool
	limits   *limits
	identify func(net.Conn) caller
	releases sync.Map // net.Conn to the function that returns its quota
}

// admit runs in the accept loop and must not block.
func (s *socket) admit(ctx context.Context, conn net.Conn) context.Context {
	c := s.identify(conn)
	c.writable = s.writable
	if !s.writable || !c.isRoot() { // the hook is never limited
		c.limits, c.refused = s.limits, s.count(conn, c.uid)
	}
	return context.WithValue(ctx, callerKey{}, c)
}

// count charges a connection to its user. An excess connection may still send its request if
// there is room, because most clients would otherwise report a broken pipe instead of the error.
func (s *socket) count(conn net.Conn, uid uint32) error {
	release, refused := s.limits.connections.acquire(uid)
	if refused != nil {
		var err error
		if release, err = s.limits.refusals.acquire(uid); err != nil {
			refuse(conn, refused) // fits into the empty socket buffer
			_ = conn.Close()
			return refused
		}
		timer, free := time.AfterFunc(closeDelay, func() { _ = conn.Close() }), release
		release = func() {
			timer.Stop()
			free()
		}
	}
	s.releases.Store(conn, release)
	return refused
}

func (s *socket) connState(conn net.Conn, state http.ConnState) {
	if state != http.StateClosed && state != http.StateHijacked {
		return
	}
	if release, ok := s.releases.LoadAndDelete(conn); ok {
		release.(func())()
	}
}

// ClientListener wraps a client socket so that the sender of an oversized request can finish
// writing and read the error, instead of blocking and then failing with a broken pipe.
func ClientListener(l net.Listener) net.Listener { return clientListener{l} }

type clientListener struct{ net.Listener }

func (l clientListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if uc, ok := conn.(*net.UnixConn); ok {
		return drainingConn{uc}, nil
	}
	return conn, err
}

type drainingConn struct{ *net.UnixConn }

// CloseWrite discards the remaining input. net/http calls it half a second before it closes a
// connection whose request it has not read completely.
func (c drainingConn) CloseWrite() error {
	go func() { _, _ = io.Copy(io.Discard, c.UnixConn) }() //nolint:errcheck // the client may have left
	return c.UnixConn.CloseWrite()
}
