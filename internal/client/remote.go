package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"os"
	"strconv"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/peer/relay"
)

const (
	connectTimeout = 10 * time.Second // until the SSH server responds
	loginTimeout   = 20 * time.Second // until the relay responds
	closeTimeout   = 2 * time.Second  // until ssh exits
)

// Reach returns a client of another host's daemon, and the function that closes it.
func Reach(target api.Target) (conn *Client, done func()) {
	if target.Socket != "" {
		conn = New(Options{Socket: target.Socket, CheckRelease: true})
		return conn, conn.Close
	}
	r := &remote{target: target}
	// A login outlives the request that started it, and ends with the client.
	ctx, cancel := context.WithCancel(context.Background())
	conn = New(Options{Dial: func(context.Context) (net.Conn, error) { return r.dial(ctx) }, Name: target.Host, CheckRelease: true})
	return conn, func() {
		conn.Close()
		cancel()
		r.close()
	}
}

// origin returns the value of api.HeaderOrigin, with the user behind sudo.
func origin() string {
	host, err := os.Hostname()
	if err != nil {
		host = api.Unknown
	}
	name := cmp.Or(os.Getenv("SUDO_USER"), os.Getenv("USER"), strconv.Itoa(os.Getuid()))
	return url.PathEscape(name + "@" + host) // a header cannot have every character
}

// remote connects to another host's daemon with the user's own SSH keys, configuration and permissions.
type remote struct {
	target api.Target
	logins sync.RWMutex // read-locked by each login in progress

	mu    sync.Mutex
	conns []*relay.Conn
}

func (r *remote) dial(ctx context.Context) (net.Conn, error) {
	cmd, err := relay.SSH(r.target, connectTimeout, nil, "virtlvm", "relay")
	if err != nil {
		return nil, api.NewError(api.KindBadRequest, err.Error())
	}
	r.logins.RLock()
	defer r.logins.RUnlock()
	ctx, cancel := context.WithTimeout(ctx, loginTimeout)
	defer cancel()
	conn, err := relay.Dial(ctx, cmd)
	if err != nil {
		return nil, r.explain(err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.conns = append(r.conns, conn)
	return conn, nil
}

func (r *remote) explain(err error) error {
	var failed *relay.DialError
	if !errors.As(err, &failed) {
		return api.Errorf(api.KindUnreachable, "cannot reach %s: %v", r.target.Host, err)
	}
	message := fmt.Sprintf("cannot reach %s: %v", r.target.Host, failed)
	if fix := failed.Fix(r.target); fix != "" {
		message += "; " + fix
	}
	return api.NewError(failed.ErrorKind(), message)
}

// close closes all connections and waits briefly for ssh to exit. Logins must have been cancelled before.
func (r *remote) close() {
	timeout := time.After(closeTimeout)
	r.logins.Lock()
	defer r.logins.Unlock()
	for _, c := range r.conns {
		if err := c.Close(); err != nil {
			slog.Debug("cannot close a connection", "host", r.target.Host, "err", err)
		}
		select {
		case <-c.Done():
		case <-timeout:
			return
		}
	}
}
