// Package memo keeps what has been parsed, because the daemon reads the same definitions again and again.
package memo

import (
	"crypto/sha256"
	"slices"
	"sync"
)

// generationSize is the number of texts after which a Cache begins to forget those that were not used again. If it is asked for one
// that it has forgotten, as in a large cluster, that number doubles, up to maxGeneration.
const (
	generationSize = 512
	maxGeneration  = 8192
)

type digest = [sha256.Size]byte

// Cache has the results of one parser. The zero value is empty, and a nil Cache parses every time. It is safe for concurrent use.
type Cache[T any] struct {
	mu                sync.Mutex
	current, previous map[digest]T
	// forgotten has one text of each of the latest generations that were dropped, and extra is the growth of a generation.
	forgotten []digest
	extra     int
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
	if i := slices.Index(c.forgotten, key); i >= 0 {
		c.forgotten = slices.Delete(c.forgotten, i, i+1)
		c.extra = min(2*(generationSize+c.extra), maxGeneration) - generationSize
	}
	if c.current == nil || len(c.current) >= generationSize+c.extra {
		c.noteForgotten()
		c.previous = c.current
		c.current = map[digest]T{}
	}
	c.current[key] = value
	return value, nil
}

// noteForgotten keeps a sample of the generation that is about to be dropped.
func (c *Cache[T]) noteForgotten() {
	const samples = maxGeneration / generationSize
	for key := range c.previous {
		if _, isKept := c.current[key]; !isKept {
			c.forgotten = append(c.forgotten[max(0, len(c.forgotten)-samples):], key)
			return
		}
	}
}
