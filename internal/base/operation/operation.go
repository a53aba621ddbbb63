// Package operation identifies one command or query in a context, so that its parts can share what they learn about other hosts.
package operation

import (
	"context"
	"crypto/rand"
)

// ID identifies an operation. The empty ID is none.
type ID string

type contextKey struct{}

// New returns an ID that differs from all others.
func New() ID { return ID(rand.Text()) }

// With returns a context that belongs to an operation.
func With(ctx context.Context, id ID) context.Context {
	return context.WithValue(ctx, contextKey{}, id)
}

// Of returns the operation of a context.
func Of(ctx context.Context) ID {
	id, _ := ctx.Value(contextKey{}).(ID)
	return id
}
