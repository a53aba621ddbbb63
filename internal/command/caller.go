package command

import (
	"context"
	"fmt"
	"os"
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

// WithCause derives ByRoot from the cause of a command. The origin's server builds the cause from the credentials of
// the socket, and every release stores and forwards it. The user of an unprivileged daemon counts as root.
func WithCause(ctx context.Context, cause string) context.Context {
	var uid int
	_, err := fmt.Sscanf(cause, "operator uid %d", &uid)
	return WithRoot(ctx, err == nil && (uid == 0 || uid == os.Geteuid()))
}
