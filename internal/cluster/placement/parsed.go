package placement

import (
	"crypto/sha256"
	"fmt"
	"sync"

	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/platform"
	"virtlvm/internal/libvirt/prereq"
)

// parsed is everything that an evaluation reads from a definition. It is shared, and so read-only.
type parsed struct {
	dom         *domain.Domain
	memory      int64
	huge        bool
	hardware    platform.Needs
	connections prereq.Connections
}

func parse(text []byte) (*parsed, error) {
	dom, err := domain.Parse(text)
	if err != nil {
		return nil, fmt.Errorf("cannot read the guest's definition: %w", err)
	}
	p := &parsed{dom: dom, hardware: platform.NeedsOf(text)}
	if p.memory, p.huge, err = RequiredMemory(text); err != nil {
		return nil, err
	}
	if p.connections, err = prereq.ParseConnections(text); err != nil {
		return nil, err
	}
	return p, nil
}

// generationSize is the number of definitions after which a Cache begins to forget those that were not used again.
const generationSize = 512

// Cache keeps parsed definitions, because an idle host evaluates all of them twice a minute. It is safe for concurrent
// use. A nil Cache parses every time.
type Cache struct {
	mu                sync.Mutex
	current, previous map[[sha256.Size]byte]*parsed
}

func (c *Cache) parse(text []byte) (*parsed, error) {
	if c == nil {
		return parse(text)
	}
	key := sha256.Sum256(text)
	c.mu.Lock()
	defer c.mu.Unlock()
	if p := c.current[key]; p != nil {
		return p, nil
	}
	p := c.previous[key]
	if p == nil {
		var err error
		if p, err = parse(text); err != nil {
			return nil, err
		}
	}
	if c.current == nil || len(c.current) == generationSize {
		c.previous = c.current
		c.current = map[[sha256.Size]byte]*parsed{}
	}
	c.current[key] = p
	return p, nil
}
