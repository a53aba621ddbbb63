package domain

import (
	"errors"
	"sync"
	"time"
)

// accessTimeout bounds one file access. An unreachable network file system blocks indefinitely, and must not delay
// every guest on the host.
const accessTimeout = 20 * time.Second

var errTimeout = errors.New("its file system is not responding; check that the file server is reachable")

// blockedPaths records accesses that timed out and have not returned. Another access to such a path fails
// immediately, because each one would occupy a thread.
type blockedPaths struct {
	mu    sync.Mutex
	paths map[string]bool
}

// withTimeout calls access, which reads path, and waits for at most accessTimeout.
func withTimeout[T any](b *blockedPaths, path string, access func() (T, error)) (T, error) {
	type result struct {
		value T
		err   error
	}
	var none T
	b.mu.Lock()
	blocked := b.paths[path]
	b.mu.Unlock()
	if blocked {
		return none, errTimeout
	}
	done := make(chan result, 1)
	go func() {
		value, err := access()
		done <- result{value, err}
		b.mu.Lock()
		defer b.mu.Unlock()
		delete(b.paths, path)
	}()
	timer := time.NewTimer(accessTimeout)
	defer timer.Stop()
	select {
	case a := <-done:
		return a.value, a.err
	case <-timer.C:
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	select {
	case a := <-done: // finished at the deadline
		return a.value, a.err
	default:
	}
	if b.paths == nil {
		b.paths = map[string]bool{}
	}
	b.paths[path] = true
	return none, errTimeout
}
