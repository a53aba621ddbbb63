package env

import "golang.org/x/sync/errgroup"

// maxParallel bounds a fan-out, in which each call may start an ssh process.
const maxParallel = 64

// Map calls fn concurrently for all items and returns the results in the same order.
func Map[T, R any](items []T, fn func(T) R) []R {
	results := make([]R, len(items))
	var group errgroup.Group
	group.SetLimit(maxParallel)
	for i, item := range items {
		group.Go(func() error {
			results[i] = fn(item)
			return nil
		})
	}
	_ = group.Wait() //nolint:errcheck // errors are part of the results
	return results
}
