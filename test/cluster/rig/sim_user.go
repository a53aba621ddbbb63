package rig

import (
	"context"
	"net"

	"virtlvm/internal/daemon/server"
)

// ServeUser serves the read-only socket of a daemon to a user with some groups, until the test ends. It returns what connects to it.
func (s *AdminSim) ServeUser(o server.Options, uid uint32, groups ...uint32) func(context.Context) (net.Conn, error) {
	listener := &pipeListener{accepted: make(chan net.Conn), closed: make(chan struct{})}
	daemon := server.New(o).HTTPAs(uid, groups...)
	go func() { _ = daemon.Serve(listener) }()
	s.T.Cleanup(func() { _ = daemon.Close() })
	return listener.dial
}
