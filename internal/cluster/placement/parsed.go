package placement

import (
	"fmt"

	"virtlvm/internal/base/memo"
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

// Cache keeps parsed definitions, because an idle host evaluates all of them twice a minute.
type Cache = memo.Cache[*parsed]
