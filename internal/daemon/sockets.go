package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"github.com/coreos/go-systemd/v22/activation"

	"virtlvm/internal/api"
	"virtlvm/internal/config"
	"virtlvm/internal/daemon/server"
)

// Names of the sockets in the systemd units (FileDescriptorName=).
const (
	nameReadWrite = "rw"
	nameReadOnly  = "ro"
	namePeer      = "peer"
)

// passedSockets are those from systemd, none where the daemon was not started by it. The value is the
// socket's name.
func passedSockets() (map[net.Listener]string, error) {
	byName, err := activation.ListenersWithNames()
	if err != nil {
		return nil, fmt.Errorf("cannot receive the sockets from systemd: %w", err)
	}
	listeners := map[net.Listener]string{}
	for name, ls := range byName {
		if name != nameReadWrite && name != nameReadOnly && name != namePeer {
			return nil, fmt.Errorf("systemd passed a socket named %q; expected FileDescriptorName=%s, %s or %s", name, nameReadWrite, nameReadOnly, namePeer)
		}
		for _, l := range ls {
			if l == nil {
				return nil, fmt.Errorf("systemd passed a descriptor named %q that is not a listening socket", name)
			}
			listeners[l] = name
		}
	}
	return listeners, nil
}

// turnAway answers all requests, for a moment, with why the daemon cannot start. systemd keeps its
// sockets and starts the daemon again: without an answer each hook call would wait for its deadline.
func turnAway(passed map[net.Listener]string, why error) {
	const moment = time.Second
	ctx, done := context.WithTimeout(context.Background(), moment)
	defer done()
	var all sync.WaitGroup
	for l, name := range passed {
		if name == namePeer {
			l = server.PeerListener(l)
		}
		srv := &http.Server{ReadHeaderTimeout: moment, MaxHeaderBytes: server.MaxHeaderBytes, Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusServiceUnavailable)
			//nolint:errcheck // the client may have left
			_ = json.NewEncoder(w).Encode(api.NewError(api.KindUnreachable, "virtlvmd cannot start: "+why.Error()))
		})}
		all.Go(func() { _ = srv.Serve(l) }) //nolint:errcheck // it ends when it is closed
		all.Go(func() {
			<-ctx.Done()
			_ = srv.Close()
		})
	}
	all.Wait()
}

// listen makes the sockets where systemd has passed none. The value is the socket's name.
func listen(cfg *config.Config) (map[net.Listener]string, error) {
	listeners := map[net.Listener]string{}
	for _, s := range []struct {
		name, file string
		mode       os.FileMode
	}{{nameReadWrite, "virtlvm.sock", 0o660}, {nameReadOnly, "virtlvm-ro.sock", 0o666}, {namePeer, "peer.sock", 0o600}} {
		l, err := listenAt(filepath.Join(cfg.Paths.RunDir, s.file), s.mode, cfg.Paths.SocketGroup)
		if err != nil {
			return nil, err
		}
		listeners[l] = s.name
	}
	return listeners, nil
}

func listenAt(path string, mode os.FileMode, group string) (net.Listener, error) {
	if conn, err := net.Dial("unix", path); err == nil {
		_ = conn.Close()
		return nil, fmt.Errorf("another virtlvmd serves %s", path)
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("cannot replace the socket: %w", err)
	}
	l, err := net.Listen("unix", path)
	if err != nil {
		return nil, fmt.Errorf("cannot create the socket: %w", err)
	}
	if err := os.Chmod(path, mode); err != nil {
		return nil, errors.Join(fmt.Errorf("cannot set the mode of the socket: %w", err), l.Close())
	}
	if g, err := user.LookupGroup(group); err == nil && os.Geteuid() == 0 {
		if gid, err := strconv.Atoi(g.Gid); err == nil {
			if err := os.Chown(path, -1, gid); err != nil {
				return nil, errors.Join(fmt.Errorf("cannot set the group of the socket: %w", err), l.Close())
			}
		}
	}
	return l, nil
}
