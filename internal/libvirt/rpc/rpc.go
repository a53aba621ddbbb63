// Package rpc is a pure Go RPC client for libvirt. It reads information that the status files lack,
// such as job progress, and copies, attaches, detaches, resizes and redefines disks.
//
// Never access a domain while handling a hook call: libvirt waits for the hook, so this would deadlock.
// Every call has a deadline, because other hooks can also block it.
package rpc

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/digitalocean/go-libvirt"

	"virtlvm/internal/api"
	"virtlvm/internal/base/memo"
	"virtlvm/internal/libvirt/apparmor"
)

// DefaultTimeout applies if Options.Timeout is zero.
const DefaultTimeout = 10 * time.Second

// Options configure the connection to libvirt.
type Options struct {
	// Dir holds libvirt's sockets, "/run/libvirt".
	Dir      string
	Timeout  time.Duration // of one call; 0: DefaultTimeout
	Profiles apparmor.Profiles
	// StatusDir has the status files of running guests. It is needed to read their statistics.
	StatusDir string
	// HookRuns, if set, reports whether libvirt is waiting for a hook; see release.
	HookRuns func() bool

	uri  libvirt.ConnectURI      // default: the QEMU driver
	wrap func(net.Conn) net.Conn // see tapped

	limiting *sync.Map // see lockLimits
	platform *atomic.Pointer[knownPlatform]
	settled  *memo.Cache[bool] // see Provides
}

// Virt accesses the local libvirt. Calls are rare, so each opens a connection, and a libvirt restart
// affects only calls in progress. It is safe for concurrent use. Errors are *api.Error.
type Virt struct{ o Options }

// New returns a client without opening a connection.
func New(o Options) *Virt {
	o.Timeout = cmp.Or(o.Timeout, DefaultTimeout)
	o.limiting = &sync.Map{}
	o.settled = &memo.Cache[bool]{}
	o.platform = &atomic.Pointer[knownPlatform]{}
	return &Virt{o}
}

// Sockets in order of preference. The modular daemon comes first: virtproxyd also serves libvirt-sock, but SELinux keeps it
// from identifying a service as its client. Queries prefer the read-only sockets.
var (
	writeSockets = []string{"virtqemud-sock", "libvirt-sock"}
	readSockets  = []string{"virtqemud-sock-ro", "libvirt-sock-ro", "virtqemud-sock", "libvirt-sock"}
)

func (v *Virt) dial(ctx context.Context, sockets []string) (net.Conn, error) {
	var d net.Dialer
	var failed error
	monolithic := v.running("libvirtd")
	for _, name := range sockets {
		if monolithic && !strings.HasPrefix(name, "libvirt-sock") {
			continue // the connection would start a second daemon
		}
		conn, err := d.DialContext(ctx, "unix", filepath.Join(v.o.Dir, name))
		if err == nil {
			if v.o.wrap != nil {
				conn = v.o.wrap(conn)
			}
			return conn, nil
		}
		if failed == nil || errors.Is(failed, fs.ErrNotExist) {
			failed = err
		}
	}
	return nil, failed
}

// call runs do on a new connection. A result that arrives after the deadline is discarded.
func call[T any](ctx context.Context, v *Virt, what string, sockets []string, do func(*libvirt.Libvirt) (T, error)) (T, error) {
	type answer struct {
		value T
		err   error
	}
	ctx, cancel := context.WithTimeout(ctx, v.o.Timeout)
	defer cancel()
	conn, err := v.dial(ctx, sockets)
	if err != nil {
		var none T
		return none, api.WrapError(api.KindUnreachable, fmt.Sprintf("cannot %s: libvirt cannot be reached: %v", what, err), err)
	}
	l := newClient(conn)
	var a answer
	done := make(chan struct{})
	go func() {
		defer close(done)
		if a.err = l.ConnectToURI(cmp.Or(v.o.uri, libvirt.QEMUSystem)); a.err == nil {
			a.value, a.err = do(l)
		}
	}()
	select {
	case <-done:
		v.release(l, conn)
		return a.value, explain(what, a.err)
	case <-ctx.Done():
		isNeedlessQuery := errors.Is(ctx.Err(), context.Canceled) && slices.Equal(sockets, readSockets)
		if isNeedlessQuery {
			go v.releaseWhen(done, l, conn)
		} else {
			_ = conn.Close() // this aborts the call, because the library has no deadlines
		}
		var none T
		return none, explain(what, ctx.Err())
	}
}

// explain converts a libvirt error to an *api.Error.
func explain(what string, err error) error {
	if err == nil {
		return nil
	}
	if _, ok := errors.AsType[*api.Error](err); ok {
		return err
	}
	kind := api.KindInternal
	text := api.OneLine(err.Error())
	var remote libvirt.Error
	switch {
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		kind, text = api.KindUnknown, "libvirt timed out; it may be waiting for a hook or for another operation on the guest"
	case errors.As(err, &remote):
		switch libvirt.ErrorNumber(remote.Code) { //nolint:gosec // libvirt's numbers are small
		case libvirt.ErrNoDomain:
			kind = api.KindNotFound
		case libvirt.ErrOperationInvalid:
			kind = api.KindInUse
		default:
		}
		text = api.OneLine(remote.Message)
	case errors.Is(err, libvirt.ErrInterrupted):
		kind, text = api.KindUnknown, "the connection to libvirt was lost before it responded"
	}
	return api.WrapError(kind, fmt.Sprintf("cannot %s: %s", what, text), err)
}

// ask runs do for the guest with the given UUID.
func ask[T any](ctx context.Context, v *Virt, what, uuid string, sockets []string, do func(*libvirt.Libvirt, libvirt.Domain) (T, error)) (T, error) {
	id, err := parseUUID(what, uuid)
	if err != nil {
		var none T
		return none, err
	}
	return call(ctx, v, what, sockets, func(l *libvirt.Libvirt) (T, error) {
		dom, err := l.DomainLookupByUUID(id)
		if err != nil {
			var none T
			return none, err
		}
		return do(l, dom)
	})
}

// tell is ask for modifications, which return no value.
func tell(ctx context.Context, v *Virt, what, uuid string, do func(*libvirt.Libvirt, libvirt.Domain) error) error {
	_, err := ask(ctx, v, what, uuid, writeSockets, func(l *libvirt.Libvirt, dom libvirt.Domain) (struct{}, error) {
		return struct{}{}, do(l, dom)
	})
	return err
}

func parseUUID(what, uuid string) (id libvirt.UUID, err error) {
	raw, err := hex.DecodeString(strings.ReplaceAll(uuid, "-", ""))
	if err != nil || len(raw) != len(id) {
		return id, api.Errorf(api.KindBadRequest, "cannot %s: invalid UUID %q", what, uuid)
	}
	return libvirt.UUID(raw), nil
}
