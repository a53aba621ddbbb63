package command

import (
	"context"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"virtlvm/internal/api"
)

// Caller is who asks for a command. The zero value has no rights: it gets no command planned, is a delegate without groups, and
// reaches only the files that every user can.
type Caller struct {
	role     role
	member   Member        // also that of a delegate
	delegate *api.Delegate // nil unless the rights come from grants
	// parents are the types of the commands that have submitted this one, or the first word of a service's purpose.
	parents []string
	// parentID is that of the last of the parents, if it is a command of this host, and otherwise 0.
	parentID int64
}

type role int

const (
	roleNone role = iota
	roleMember
	roleDaemon // the daemon's own work, which has no user to restrict and none of root's exemptions
	roleRoot
)

// userCause matches a result of UserCause, and what follows it.
var userCause = regexp.MustCompile(`^operator uid (\d+)(?: \(([^(),]+)\))?(.*)`)

// CallerIn parses the cause of a command, which every release stores and forwards. The origin's server builds it from the credentials
// of the socket, each executor appends " on ORIGIN", and each parent ", TYPE ID". The user of an unprivileged daemon counts as root.
func CallerIn(cause string) Caller {
	var c Caller
	for _, parent := range strings.Split(cause, ", ")[1:] {
		name, id, _ := strings.Cut(parent, " ")
		c.parents = append(c.parents, name)
		c.parentID, _ = strconv.ParseInt(id, 10, 64) //nolint:errcheck // it is a purpose, or a host follows
	}
	if cause == "" {
		return c
	}
	if !strings.HasPrefix(cause, "operator") {
		c.role = roleDaemon
		return c
	}

	c.role = roleMember
	user := userCause.FindStringSubmatch(cause)
	if user == nil { // its credentials were unreadable
		return c
	}
	rest := user[3]
	c.member.Name = user[2]
	c.delegate = parseDelegate(rest)
	uid, err := strconv.ParseUint(user[1], 10, 32)
	if err != nil {
		return c
	}
	c.member.uid = uint32(uid)
	c.member.isLocal = !strings.Contains(rest, " on ")
	if uid == 0 || int(uid) == os.Geteuid() {
		c.role = roleRoot
	}
	return c
}

// causeFrom returns the cause of a command that another host has forwarded.
func causeFrom(peer, cause string) string { return cause + " on " + peer }

// Delegate returns the groups and the guest to which a caller is restricted, if it is.
func (c Caller) Delegate() (delegate api.Delegate, isDelegated bool) {
	if c.delegate != nil {
		return *c.delegate, true
	}
	return api.Delegate{}, c.role == roleNone
}

// atWork returns the caller for the work of an accepted command. Its plan has checked the rights to files, but grants can be revoked.
func (c Caller) atWork() Caller { return Caller{role: roleDaemon, delegate: c.delegate} }

type callerKey struct{}

func callerOf(ctx context.Context) Caller {
	c, _ := ctx.Value(callerKey{}).(Caller)
	return c
}

func withCaller(ctx context.Context, c Caller) context.Context {
	return context.WithValue(ctx, callerKey{}, c)
}

// WithCause sets the caller to the one in a cause. A preview that a command makes for itself has no cause, and keeps the caller of the
// command, without root's exemptions.
func WithCause(ctx context.Context, cause string) context.Context {
	outer := callerOf(ctx)
	if cause != "" {
		c := CallerIn(cause)
		c.member.groups = outer.member.groups
		return withCaller(ctx, c)
	}

	outer.parents = nil
	outer.parentID = 0
	outer.role = min(outer.role, roleDaemon)
	return withCaller(ctx, outer)
}

// AsDaemon returns a context for work that no user has asked for, or whose user another host or the server has checked.
func AsDaemon(ctx context.Context) context.Context { return withCaller(ctx, Caller{role: roleDaemon}) }

// WithRoot gives the caller root's exemptions, or takes them away. Without a caller, the latter is AsDaemon.
func WithRoot(ctx context.Context, isRoot bool) context.Context {
	c := callerOf(ctx)
	if isRoot {
		c.role = roleRoot
	} else if c.role != roleMember {
		c.role = roleDaemon
	}
	return withCaller(ctx, c)
}

// ByRoot reports whether root submitted the command that is being planned, on this host or on its origin.
func ByRoot(ctx context.Context) bool { return callerOf(ctx).role == roleRoot }

// IsPartOf reports whether the command that is being planned is a sub-command of one of some kinds, at any depth.
func IsPartOf(ctx context.Context, kinds ...string) bool {
	return slices.ContainsFunc(callerOf(ctx).parents, func(parent string) bool { return slices.Contains(kinds, parent) })
}

// Parent returns the command of a type that has submitted the one that is being planned, if it has done so directly and on this host.
func (m *Manager) Parent(ctx context.Context, kind string) (_ Command, found bool, _ error) {
	caller := callerOf(ctx)
	if caller.parentID == 0 || caller.parents[len(caller.parents)-1] != kind {
		return Command{}, false, nil
	}
	e, err := m.Journal.Entry(ctx, caller.parentID)
	if err != nil {
		return Command{}, false, err
	}
	return m.command(e), e.Kind == kind, nil
}

// IsChild reports whether another command has submitted this one.
func (c Command) IsChild() bool { return len(CallerIn(c.Cause).parents) > 0 }
