package env

import (
	"sync/atomic"

	"golang.org/x/sync/errgroup"
)

const (
	// Few is the limit for calls that each keep a host busy.
	Few = 8
	// many is the limit for calls that mostly wait.
	many = 64
)

// Do calls do with 0 to n-1, at most limit at a time.
func Do(limit, n int, do func(i int)) {
	var group errgroup.Group
	group.SetLimit(limit)
	for i := range n {
		group.Go(func() error {
			do(i)
			return nil
		})
	}
	_ = group.Wait() //nolint:errcheck // no call returns an error
}

// Map calls fn concurrently for all items and returns the results in the same order. To ask hosts, use package hosts.
func Map[T, R any](items []T, fn func(T) R) []R {
	results := make([]R, len(items))
	Do(many, len(items), func(i int) { results[i] = fn(items[i]) })
	return results
}

// ReadEach calls read with 0 to n-1, for small reads of the shared storage, and stops after an error. It makes the first calls one after
// the other, so that storage that hangs blocks a single thread, and the others several at a time.
func ReadEach(n int, read func(i int) error) error {
	const inSequence, atOnce = 16, 16
	for i := range min(n, inSequence) {
		if err := read(i); err != nil {
			return err
		}
	}
	var group errgroup.Group
	var hasFailed atomic.Bool
	group.SetLimit(atOnce)
	for i := inSequence; i < n && !hasFailed.Load(); i++ {
		group.Go(func() error {
			err := read(i)
			if err != nil {
				hasFailed.Store(true)
			}
			return err
		})
	}
	return group.Wait()
}
