package api

import "context"

// WaitFunc reports the reason for a wait and returns the function that marks its end.
type WaitFunc func(what string) (done func())

type waitKey struct{}

// WithWaits returns a context whose waits are reported to f.
func WithWaits(ctx context.Context, f WaitFunc) context.Context {
	return context.WithValue(ctx, waitKey{}, f)
}

// WaitingFor reports what the context's operation waits for, such as "kvm-b to respond", until done is called.
func WaitingFor(ctx context.Context, what string) (done func()) {
	if f, ok := ctx.Value(waitKey{}).(WaitFunc); ok {
		return f(what)
	}
	return func() {}
}
