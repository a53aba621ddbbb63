package client

import (
	"context"
	"crypto/rand"
)

type displayKey struct{}

// ForDisplay returns a context whose queries belong together, so that the daemon reads the storage once for all of them.
// They do not see what changes after the first.
func ForDisplay(ctx context.Context) context.Context {
	return InDisplay(ctx, rand.Text())
}

// InDisplay is ForDisplay for queries that have no context in common. Those with the same random token belong together.
func InDisplay(ctx context.Context, token string) context.Context {
	return context.WithValue(ctx, displayKey{}, token)
}

// displayOf returns the value of api.HeaderDisplay, or "".
func displayOf(ctx context.Context) string {
	token, _ := ctx.Value(displayKey{}).(string)
	return token
}
