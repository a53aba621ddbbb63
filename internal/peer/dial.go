package peer

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"syscall"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/wait"
	"virtlvm/internal/peer/relay"
)

// maxVersion limits the version response.
const maxVersion = 64 << 10

// dial opens a connection and verifies the daemon's identity and protocol. On failure it returns an
// *api.Error, and no request has been sent.
func (w where) dial(ctx context.Context) (net.Conn, api.Version, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*w.connect)
	defer cancel()
	conn, err := w.open(ctx)
	if err != nil {
		return nil, api.Version{}, err
	}
	// The deadline covers the answer; ctx may also be cancelled.
	stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })
	v, err := w.ask(conn)
	if err == nil {
		err = w.judge(v)
	} else {
		err = w.noVersion(ctx, err)
	}
	if err == nil && !stop() {
		err = w.unreachable("timed out waiting for a response", nil)
	}
	if err != nil {
		_ = conn.Close() // already failed
		return nil, v, err
	}
	return conn, v, nil
}

func (w where) open(ctx context.Context) (net.Conn, error) {
	if w.target.Socket != "" {
		return w.openSocket(ctx)
	}
	cmd, err := relay.SSH(w.target, w.connect, sshOptions(w.sshDir), "virtlvm", "relay", "--peer", w.self)
	if err != nil {
		return nil, api.Errorf(api.KindBadRequest, "cannot reach %s: %v", w.name, err)
	}
	cmd.Env = sshEnv()
	conn, err := relay.Dial(ctx, cmd)
	if err != nil {
		return nil, w.explainDial(err)
	}
	return conn, nil
}

func (w where) openSocket(ctx context.Context) (net.Conn, error) {
	var d net.Dialer
	conn, err := d.DialContext(ctx, "unix", w.target.Socket)
	if err == nil {
		if err = relay.Introduce(conn, w.self); err != nil {
			err = errors.Join(err, conn.Close())
		}
	}
	switch {
	case err == nil:
		return conn, nil
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ECONNREFUSED):
		return nil, w.unreachable("virtlvmd is not running on that host", errors.Join(errNoDaemon, err))
	case wait.Err(ctx) != nil:
		return nil, w.unreachable("timed out waiting for a response", err)
	}
	return nil, w.unreachable(err.Error(), err)
}

// ask requests the version. It must not consume any data after the response.
func (w where) ask(conn net.Conn) (api.Version, error) {
	var v api.Version
	req, err := http.NewRequest(http.MethodGet, "http://virtlvmd"+api.RouteVersion, nil)
	if err != nil {
		return v, err
	}
	if err := req.Write(conn); err != nil {
		return v, err
	}
	r := bufio.NewReader(io.LimitReader(conn, maxVersion))
	resp, err := http.ReadResponse(r, req)
	if err != nil {
		return v, err
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	if err != nil {
		return v, err
	}
	if resp.StatusCode != http.StatusOK {
		return v, w.refusal(resp.StatusCode, data)
	}
	if err := json.Unmarshal(data, &v); err != nil {
		return v, &oddError{"invalid version response"}
	}
	if r.Buffered() > 0 || resp.Close {
		return v, &oddError{"unexpected data or disconnect after the version response"}
	}
	return v, nil
}

// noVersion explains a failed version request.
func (w where) noVersion(ctx context.Context, err error) error {
	const seeService = "see 'systemctl status virtlvmd' on that host"
	var remote *RemoteError
	switch {
	case errors.As(err, &remote):
		var cause error
		if remote.Err.Kind == api.KindUnreachable { // the daemon cannot start
			cause = errNoDaemon
		}
		return api.WrapError(api.KindUnreachable, fmt.Sprintf("cannot reach %s: request rejected: %s", w.name, remote.Err.Message), cause)
	case ctx.Err() != nil:
		return w.unreachableWith("timed out waiting for a response", seeService, errors.Join(errNoDaemon, err))
	}
	if odd, ok := errors.AsType[*oddError](err); ok {
		return w.unreachableWith(odd.what, "the remote service is not virtlvmd", err)
	}
	return w.unreachableWith("virtlvmd is not responding", seeService, errors.Join(errNoDaemon, err))
}

// judge compares protocols, names and releases.
func (w where) judge(v api.Version) error {
	switch {
	case !api.Compatible(v.ProtocolMajor, v.ProtocolMinor):
		return api.Errorf(api.KindUnsupported, "%s runs virtlvmd %s with protocol %d.%d, but this host uses "+
			"%d.%d; install the same release on both hosts",
			w.name, tidy(v.Version), v.ProtocolMajor, v.ProtocolMinor, api.ProtocolMajor, api.ProtocolMinor)
	case v.Host != w.name:
		return api.Errorf(api.KindForbidden, "%s (%s) identifies itself as %s; correct peers.hosts in "+
			"virtlvm.toml, or the name of that host", w.name, w.target, named(v.Host))
	case v.Peer == "":
		return api.Errorf(api.KindForbidden, "%s does not recognize this host as a peer; "+
			"its authorized_keys must contain command=\"virtlvm relay --peer %s\" (see %s)",
			w.name, w.self, api.Advise("virtlvm peer authorize"))
	case v.Peer != w.self:
		return api.Errorf(api.KindForbidden, "%s identifies this host (%s) as %s; correct --peer in its authorized_keys (see %s)",
			w.name, w.self, named(v.Peer), api.Advise("virtlvm peer authorize"))
	}
	return v.CheckRelease(w.name)
}

// named formats a host name, quoting it if it is invalid.
func named(s string) string {
	if s == "" {
		return "an unnamed host"
	}
	if api.CheckHostName(s) != nil {
		return fmt.Sprintf("%q", tidy(s))
	}
	return s
}

// Unreachable is in the chain of a failure to connect, for a caller that names the host itself.
type Unreachable struct {
	Why, Remedy string
	cause       error
}

func (u *Unreachable) Error() string { return u.Why }

// Unwrap returns the cause, if any.
func (u *Unreachable) Unwrap() error { return u.cause }

func (w where) unreachable(why string, cause error) *api.Error {
	return api.WrapError(api.KindUnreachable, "cannot reach "+w.name+": "+why, &Unreachable{Why: why, cause: cause})
}

func (w where) unreachableWith(why, remedy string, cause error) *api.Error {
	return api.WrapError(api.KindUnreachable, "cannot reach "+w.name+": "+why+"; "+remedy, &Unreachable{why, remedy, cause})
}
