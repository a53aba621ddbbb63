package placement

import (
	"fmt"
	"sync"
	"sync/atomic"

	"virtlvm/internal/base/memo"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/platform"
	"virtlvm/internal/libvirt/prereq"
)

// parsed is everything that an evaluation reads from a definition. It is shared, and so read-only.
type parsed struct {
	dom         *domain.Domain
	size        Resident
	hardware    platform.Needs
	addressed   []platform.Addressed
	connections prereq.Connections
}

func parse(text []byte) (*parsed, error) {
	dom, err := domain.Parse(text)
	if err != nil {
		return nil, fmt.Errorf("cannot read the guest's definition: %w", err)
	}
	p := &parsed{dom: dom, hardware: platform.NeedsOf(text), addressed: platform.AddressedDevices(text)}
	if p.size, err = ResidentOf(text); err != nil {
		return nil, err
	}
	if p.connections, err = prereq.ParseConnections(text); err != nil {
		return nil, err
	}
	return p, nil
}

// Cache keeps the claims on a host, and what it would otherwise determine again and again.
// The zero value is empty, and a nil Cache keeps nothing.
type Cache struct {
	definitions memo.Cache[*parsed]  // an idle host evaluates all of them twice a minute
	residents   memo.Cache[Resident] // by status file
	standby     standby
	claims      claims
	qemu        atomic.Pointer[qemuAnswers]
	published   sync.Map // the platform.QEMU in the profile of each other host
}

func (c *Cache) parse(text []byte) (*parsed, error) {
	if c == nil {
		return parse(text)
	}
	return c.definitions.Parse(text, parse)
}

func (c *Cache) statusFiles() *memo.Cache[Resident] {
	if c == nil {
		return nil
	}
	return &c.residents
}
