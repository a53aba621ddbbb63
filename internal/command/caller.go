package command

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
)

type rootKey struct{}

// ByRoot reports whether root submitted the command that is being planned, on this host or on its origin.
func ByRoot(ctx context.Context) bool {
	root, _ := ctx.Value(rootKey{}).(bool)
	return root
}

// WithRoot sets the result of ByRoot.
func WithRoot(ctx context.Context, root bool) context.Context {
	return context.WithValue(ctx, rootKey{}, root)
}

// WithCause derives ByRoot, MemberOf and DelegateOf from the cause of a command. The origin's server builds the cause from the
// credentials of the socket, and every release stores and forwards it. The user of an unprivileged daemon counts as root.
func WithCause(ctx context.Context, cause string) context.Context {
	var uid int
	_, err := fmt.Sscanf(cause, "operator uid %d", &uid)
	isRoot := err == nil && (uid == 0 || uid == os.Geteuid())
	if strings.HasPrefix(cause, "operator") && !isRoot {
		ctx = WithMember(ctx, memberIn(cause))
	}
	ctx = context.WithValue(ctx, causeKey{}, cause)
	return WithRoot(withDelegateIn(ctx, cause), isRoot)
}

type causeKey struct{}

// IsPartOf reports whether the command that is being planned is a sub-command of one of some kinds, at any depth.
func IsPartOf(ctx context.Context, kinds ...string) bool {
	cause, _ := ctx.Value(causeKey{}).(string)
	return slices.ContainsFunc(kinds, func(kind string) bool { return strings.Contains(cause, ", "+kind+" ") })
}

// causeFrom returns the cause of a command that another host has forwarded.
func causeFrom(peer, cause string) string { return cause + " on " + peer }
