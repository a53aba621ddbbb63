// Package relay tunnels daemon connections through ssh.
//
// On the remote host, Run implements `virtlvm relay` and connects standard input and output to the
// daemon's socket. On the calling host, Conn is a net.Conn over `ssh HOST virtlvm relay`.
//
// Before any HTTP data, the relay writes a greeting, so that the caller can skip the output of
// login scripts and diagnose failures:
//
//	virtlvm-relay MAJOR.MINOR         connected, with this protocol version
//	virtlvm-relay-error KIND MESSAGE  not connected; KIND is an api.Kind
package relay

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"strings"
	"syscall"
	"time"
	"unicode"

	"virtlvm/internal/api"
)

// Prefixes of the relay's first line.
const (
	helloWord = "virtlvm-relay "
	errorWord = "virtlvm-relay-error "
)

// connectTimeout limits a local connection attempt, which blocks only if the daemon hangs with a full
// backlog.
const connectTimeout = 5 * time.Second

// Options select the socket for Run.
type Options struct {
	Socket string
	// ReadOnly is an optional fallback if access to Socket is denied.
	ReadOnly string
	// Peer, if set, is the calling host's name, sent in the first line (api.PeerPreamble). Socket must
	// then be the peer socket.
	Peer string
}

// Run copies data between in, out and a socket until the socket closes or ctx is done. EOF on in is
// forwarded immediately: it is the only sign that ssh has died, and it cancels the request. EOF on the
// socket closes out if possible. A blocked read of in is abandoned, so the program should exit
// afterwards.
//
// If the daemon is unreachable, Run returns an *api.Error and also writes it to out.
func Run(ctx context.Context, in io.Reader, out io.Writer, o Options) error {
	conn, typed := connect(ctx, o)
	if typed != nil {
		// A write error would not change the result.
		_, _ = fmt.Fprintf(out, "%s%s %s\n", errorWord, typed.Kind, oneLine(typed.Message))
		return typed
	}
	defer conn.Close()
	stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })
	defer stop()
	if _, err := fmt.Fprintf(out, "%s%d.%d\n", helloWord, api.ProtocolMajor, api.ProtocolMinor); err != nil {
		return fmt.Errorf("cannot write to standard output: %w", err)
	}
	go func() {
		_, _ = io.Copy(conn, in) //nolint:errcheck // after a read or write error, no more data follows either
		_ = conn.CloseWrite()
	}()
	_, err := io.Copy(out, conn)
	if c, ok := out.(io.Closer); ok {
		err = errors.Join(err, c.Close())
	}
	switch {
	case ctx.Err() != nil:
		return fmt.Errorf("the relay was interrupted: %w", context.Cause(ctx))
	case errors.Is(err, syscall.ECONNRESET):
		// The daemon closed without reading all input. Its response is complete.
		return nil
	case err != nil:
		return fmt.Errorf("cannot forward the daemon's response: %w", err)
	}
	return nil
}

// connect opens the socket and identifies the caller.
func connect(ctx context.Context, o Options) (*net.UnixConn, *api.Error) {
	if o.Peer != "" {
		if err := api.CheckHostName(o.Peer); err != nil {
			return nil, api.WrapError(api.KindBadRequest, err.Error(), err)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	conn, err := dialUnix(ctx, o.Socket)
	if errors.Is(err, fs.ErrPermission) && o.ReadOnly != "" {
		if other, otherErr := dialUnix(ctx, o.ReadOnly); otherErr == nil {
			conn, err = other, nil
		}
	}
	if err == nil && o.Peer != "" {
		if err = Introduce(conn, o.Peer); err != nil {
			err = errors.Join(err, conn.Close())
		}
	}
	if err != nil {
		return nil, explain(o.Socket, err)
	}
	return conn, nil
}

func dialUnix(ctx context.Context, path string) (*net.UnixConn, error) {
	var d net.Dialer
	conn, err := d.DialContext(ctx, "unix", path)
	if err != nil {
		return nil, err
	}
	return conn.(*net.UnixConn), nil
}

// Introduce writes the first line that a peer socket expects.
func Introduce(w io.Writer, name string) error {
	if err := api.CheckHostName(name); err != nil {
		return err
	}
	_, err := io.WriteString(w, api.PeerPreamble+name+"\n")
	return err
}

// explain describes a failure to reach the local daemon.
func explain(socket string, err error) *api.Error {
	switch {
	case errors.Is(err, fs.ErrPermission):
		return api.WrapError(api.KindForbidden, "permission denied on "+socket, err)
	case errors.Is(err, fs.ErrNotExist):
		return api.WrapError(api.KindUnreachable, "virtlvmd is not running: cannot find "+socket, err)
	case errors.Is(err, syscall.ECONNREFUSED):
		return api.WrapError(api.KindUnreachable, "virtlvmd is not running: connection refused on "+socket, err)
	case errors.Is(err, context.DeadlineExceeded):
		return api.WrapError(api.KindUnreachable, "virtlvmd is not responding on "+socket, err)
	}
	return api.WrapError(api.KindUnreachable, fmt.Sprintf("cannot connect to %s: %v", socket, err), err)
}

// oneLine converts text to one printable line.
func oneLine(s string) string {
	return strings.Join(strings.FieldsFunc(strings.ToValidUTF8(s, "?"), func(r rune) bool {
		return r == ' ' || !unicode.IsPrint(r)
	}), " ")
}

// Printable converts remote text to one line, and cuts it after limit characters.
func Printable(s string, limit int) string {
	if runes := []rune(oneLine(s)); len(runes) > limit {
		return string(runes[:limit]) + "..."
	}
	return oneLine(s)
}
