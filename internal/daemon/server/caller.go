package server

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"net/http"
	"os"
	"syscall"

	"golang.org/x/sys/unix"

	"virtlvm/internal/api"
	"virtlvm/internal/base/account"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command"
)

// caller identifies the process at the other end of a connection (SO_PEERCRED, unix(7)).
type caller struct {
	known    bool
	uid      uint32
	pid      int
	groups   []uint32    // of the process, including the primary one
	member   bool        // one of the groups may use the read-write socket
	writable bool        // connected to the read-write socket, whose file mode controls access
	peer     *peerConn   // set on the peer socket
	limits   *limits     // nil for peers, and for root on the read-write socket
	grants   []api.Grant // set for the request of a delegate
	refused  error       // set if the connection exceeds a limit
}

type callerKey struct{}

func identify(conn net.Conn) caller {
	cred, groups, err := peerCredentials(conn)
	if err != nil {
		return caller{uid: math.MaxUint32}
	}
	c := caller{known: true, uid: cred.Uid, pid: int(cred.Pid), groups: append(groups, cred.Gid)}
	c.member = !c.isRoot() && opensReadWriteSocket(conn, c.groups)
	return c
}

func callerOf(ctx context.Context) caller {
	c, _ := ctx.Value(callerKey{}).(caller)
	return c
}

func peerCredentials(conn net.Conn) (cred *unix.Ucred, groups []uint32, _ error) {
	uc, ok := conn.(syscall.Conn)
	if !ok {
		return nil, nil, fmt.Errorf("cannot identify the caller on %s", conn.RemoteAddr().Network())
	}
	raw, err := uc.SyscallConn()
	if err != nil {
		return nil, nil, err
	}
	var credErr, groupsErr error
	if err := raw.Control(func(fd uintptr) {
		cred, credErr = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
		groups, groupsErr = peerGroups(fd)
	}); err != nil {
		return nil, nil, err
	}
	return cred, groups, errors.Join(credErr, groupsErr)
}

// may returns an error unless the caller has the required access.
func (c caller) may(need Access) error {
	switch {
	case need == AccessAny, need == AccessRead:
		return nil
	case need == AccessHistory && c.readsHistory():
		return nil
	case need == AccessHistory:
		return api.NewError(api.KindForbidden, "permission denied: only root and the group virtlvm may read the history "+
			"(the log, commands, events, hook calls and migrations); use sudo, or join that group")
	case need == AccessPeer:
		return api.NewError(api.KindForbidden, "this route is only available to peers, through "+api.PeerSocketPath)
	case !c.writable:
		return api.NewError(api.KindForbidden, "permission denied: this socket is read-only; "+
			"use "+api.SocketPath+" as root or as a member of the group virtlvm")
	case !c.known:
		return api.NewError(api.KindForbidden, "permission denied: cannot read the caller's credentials")
	case need == AccessRoot && !c.isRoot():
		return api.Errorf(api.KindForbidden, "permission denied for uid %d: this operation requires root", c.uid)
	}
	return nil
}

// readsHistory reports whether the caller may see what others have done.
func (c caller) readsHistory() bool { return c.writable || c.member || c.isRoot() }

// submitter returns the context and the cause for a request that can name files. Both identify a member to the host that opens them.
func submitter(r *http.Request) (ctx context.Context, cause string) {
	ctx = r.Context()
	c := callerOf(ctx)
	if !c.known || c.isRoot() {
		return ctx, c.String()
	}
	return command.WithGroups(ctx, c.groups), command.UserCause(c.uid, c.userName(ctx))
}

// userName returns the name of the caller's account, or "".
func (c caller) userName(ctx context.Context) string {
	user, err := account.ByUID(ctx, c.uid)
	if !errors.Is(err, account.ErrUnknown) {
		tolerate.Log(ctx, "name the caller for other hosts", err)
	}
	return user.Name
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
