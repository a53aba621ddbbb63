package cluster

import "sync/atomic"

// Setting is a value that a test may replace while daemons read it.
type Setting[T any] struct{ value atomic.Pointer[T] }

// Set replaces the value.
func (s *Setting[T]) Set(value T) { s.value.Store(&value) }

// Get returns the value, which is zero before the first Set.
func (s *Setting[T]) Get() (value T) {
	if p := s.value.Load(); p != nil {
		value = *p
	}
	return value
}
