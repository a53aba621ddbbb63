package rig

import (
	"context"
	"net"
	"os"
	"strings"
	"syscall"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/cli"
	"virtlvm/internal/daemon/server"
)

// Type implements admin.Driver. The connections are pipes, because a goroutine that reads a socket stops the clock.
func (s *AdminSim) Type(host string, words ...string) (output string, exitCode int) {
	pair, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	require.NoError(s.T, err)
	defer syscall.Close(pair[1])
	credentials := os.NewFile(uintptr(pair[0]), "credentials")
	defer credentials.Close()

	listener := &pipeListener{accepted: make(chan net.Conn), closed: make(chan struct{}), credentials: credentials}
	daemon := server.New(s.Cluster.Hosts[host].Node().ServerOptions()).HTTP(true)
	go func() { _ = daemon.Serve(listener) }()
	defer daemon.Close()

	var out strings.Builder
	exitCode = cli.Run(ctx, words, &out, listener.dial)
	return out.String(), exitCode
}

// pipeListener is a net.Listener without a socket.
type pipeListener struct {
	accepted    chan net.Conn
	closed      chan struct{}
	credentials *os.File // a socket of this process, from which the daemon learns its caller
}

func (l *pipeListener) dial(context.Context) (net.Conn, error) {
	near, far := net.Pipe()
	select {
	case l.accepted <- identifiedConn{far, l.credentials}:
		return near, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.accepted:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Close() error {
	close(l.closed)
	return nil
}

func (*pipeListener) Addr() net.Addr { return &net.UnixAddr{Net: "unix"} }

type identifiedConn struct {
	net.Conn
	credentials *os.File
}

func (c identifiedConn) SyscallConn() (syscall.RawConn, error) { return c.credentials.SyscallConn() }
