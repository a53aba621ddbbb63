package record

import "context"

type faultKey struct{}

// WithFaults returns a context in which fault is called before each access to the data of a record, and can fail it.
// Records are accessed without a program, so a simulation has no other place to inject I/O errors.
func WithFaults(ctx context.Context, fault func(ctx context.Context, access string) error) context.Context {
	return context.WithValue(ctx, faultKey{}, fault)
}

func injectedFault(ctx context.Context, access string) error {
	fault, ok := ctx.Value(faultKey{}).(func(context.Context, string) error)
	if !ok {
		return nil
	}
	return fault(ctx, access)
}
