package server

import (
	"context"
	"fmt"
	"math"
	"net"
	"os"
	"syscall"

	"golang.org/x/sys/unix"

	"virtlvm/internal/api"
)

// caller identifies the process at the other end of a connection (SO_PEERCRED, unix(7)).
type caller struct {
	known    bool
	uid      uint32
	pid      int
	writable bool      // connected to the read-write socket, whose file mode controls access
	peer     *peerConn // set on the peer socket
	limits   *limits   // nil for peers, and for root on the read-write socket
	refused  error     // set if the connection exceeds a limit
}

type callerKey struct{}

func identify(conn net.Conn) caller {
	cred, err := peerCredentials(conn)
	if err != nil {
		return caller{uid: math.MaxUint32}
	}
	return caller{known: true, uid: cred.Uid, pid: int(cred.Pid)}
}

func callerOf(ctx context.Context) caller {
	c, _ := ctx.Value(callerKey{}).(caller)
	return c
}

func peerCredentials(conn net.Conn) (*unix.Ucred, error) {
	uc, ok := conn.(syscall.Conn)
	if !ok {
		return nil, fmt.Errorf("cannot identify the caller on %s", conn.RemoteAddr().Network())
	}
	raw, err := uc.SyscallConn()
	if err != nil {
		return nil, err
	}
	var cred *unix.Ucred
	var credErr error
	if err := raw.Control(func(fd uintptr) {
		cred, credErr = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
	}); err != nil {
		return nil, err
	}
	return cred, credErr
}

// may returns an error unless the caller has the required access.
func (c caller) may(need Access) error {
	switch {
	case need == AccessAny, need == AccessRead:
		return nil
	case need == AccessPeer:
		return api.NewError(api.KindForbidden, "this route is only available to peers, through "+api.PeerSocketPath)
	case !c.writable:
		return api.NewError(api.KindForbidden, "this socket is read-only; use "+api.SocketPath+" as root or as a member of the group virtlvm")
	case !c.known:
		return api.NewError(api.KindForbidden, "permission denied: cannot read the caller's credentials")
	case need == AccessRoot && !c.isRoot():
		return api.Errorf(api.KindForbidden, "permission denied for uid %d: this operation requires root", c.uid)
	}
	return nil
}

// isRoot reports whether the caller is root or, for an unprivileged daemon, the daemon's own user.
func (c caller) isRoot() bool {
	return c.known && (c.uid == 0 || int(c.uid) == os.Geteuid())
}

// String names the caller in the journal.
func (c caller) String() string {
	if c.peer != nil {
		return "host " + c.peerName()
	}
	if !c.known {
		return "operator"
	}
	return fmt.Sprintf("operator uid %d", c.uid)
}

// FromPeer reports whether a request comes from another host.
func FromPeer(ctx context.Context) bool { return callerOf(ctx).peer != nil }
