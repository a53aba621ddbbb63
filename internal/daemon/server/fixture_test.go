package server

import (
	"bufio"
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
)

// user is the first of the unprivileged user IDs in tests.
const user uint32 = 1 << 20

// outsider is the only user who is not in the group.
const outsider = user - 1

// fixture serves both client sockets over unbuffered pipes, so that tests can choose the
// caller's user ID and use synctest's clock.
type fixture struct {
	t      *testing.T
	server *Server
	engine *blockingEngine
	ro, rw *pipeSocket
}

// blockingEngine lists guests only after release is closed.
type blockingEngine struct {
	fakeEngine
	release chan struct{}
	started atomic.Int32
}

func (b *blockingEngine) ListGuests(context.Context) ([]api.Guest, error) {
	b.started.Add(1)
	<-b.release
	return []api.Guest{}, nil
}

type pipeSocket struct {
	http  *http.Server
	conns chan net.Conn
}

func (p *pipeSocket) Accept() (net.Conn, error) {
	if conn, ok := <-p.conns; ok {
		return conn, nil
	}
	return nil, net.ErrClosed
}
func (p *pipeSocket) Close() error { close(p.conns); return nil }
func (*pipeSocket) Addr() net.Addr { return &net.UnixAddr{} }

type userConn struct {
	net.Conn
	uid uint32
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{t: t, engine: &blockingEngine{release: make(chan struct{})}}
	f.server = New(Options{
		Engine: f.engine, Commands: &fakeCommands{}, Locks: &fakeLocks{}, Checker: &fakeChecker{},
		Journal: &fakeJournal{events: []api.Event{{ID: 1}, {ID: 2}}}, Log: slog.New(slog.DiscardHandler),
	})
	f.server.identify = func(c net.Conn) caller {
		uid := c.(userConn).uid
		return caller{known: true, uid: uid, member: uid != outsider}
	}
	serve := func(writable bool) *pipeSocket {
		p := &pipeSocket{f.server.HTTP(writable), make(chan net.Conn)}
		go func() { _ = p.http.Serve(p) }()
		t.Cleanup(func() { _ = p.http.Close() })
		return p
	}
	f.ro, f.rw = serve(false), serve(true)
	t.Cleanup(f.server.stop)
	return f
}

func simulate(t *testing.T, test func(*testing.T, *fixture)) {
	synctest.Test(t, func(t *testing.T) { test(t, newFixture(t)) })
}

func (f *fixture) connect(p *pipeSocket, uid uint32, text string) net.Conn {
	client, server := net.Pipe()
	f.t.Cleanup(func() { _ = client.Close() })
	p.conns <- userConn{server, uid}
	go func() { _, _ = io.WriteString(client, text) }()
	return client
}

// send opens a connection for one request with an empty JSON object as its body.
func (f *fixture) send(p *pipeSocket, uid uint32, line string, headers ...string) net.Conn {
	return f.connect(p, uid, line+" HTTP/1.1\r\n"+strings.Join(append(headers, "Host: x", "Content-Length: 2", "", "{}"), "\r\n"))
}

func (f *fixture) read(conn net.Conn) (int, string) {
	f.t.Helper()
	defer conn.Close()
	return response(f.t, bufio.NewReader(conn))
}

func (f *fixture) get(p *pipeSocket, uid uint32, path string) (int, string) {
	f.t.Helper()
	return f.read(f.send(p, uid, "GET "+path))
}

// expect reads a response and checks its status and part of its body.
func (f *fixture) expect(conn net.Conn, status int, text string) {
	f.t.Helper()
	got, body := f.read(conn)
	assert.Equal(f.t, status, got, body)
	assert.Contains(f.t, body, text)
	synctest.Wait()
}
