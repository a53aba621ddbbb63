// Package memo keeps what has been parsed, because the daemon reads the same definitions again and again.
package memo

import (
	"crypto/sha256"
	"sync"
)

// generationSize is the number of texts after which a Cache begins to forget those that were not used again.
const generationSize = 512

type digest = [sha256.Size]byte

// Cache has the results of one parser. The zero value is empty, and a nil Cache parses every time. It is safe for concurrent use.
type Cache[T any] struct {
	mu                sync.Mutex
	current, previous map[digest]T
}

// Parse returns the result of parse for a text. Errors are not kept. Callers must not modify a result.
func (c *Cache[T]) Parse(text []byte, parse func([]byte) (T, error)) (T, error) {
	if c == nil {
		return parse(text)
	}
	key := sha256.Sum256(text)
	c.mu.Lock()
	defer c.mu.Unlock()
	if value, found := c.current[key]; found {
		return value, nil
	}
	value, found := c.previous[key]
	if !found {
		var err error
		if value, err = parse(text); err != nil {
			return value, err
		}
	}
	if c.current == nil || len(c.current) == generationSize {
		c.previous = c.current
		c.current = map[digest]T{}
	}
	c.current[key] = value
	return value, nil
}
