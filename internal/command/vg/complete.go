package vg

import (
	"context"

	"virtlvm/internal/base/view"
	"virtlvm/internal/command/shared/deps"
)

// checkComplete must precede vgextend, which would mark a LUN that this host misses as missing for all hosts. It is the
// only such command that the runner cannot guard.
func (s san) checkComplete(ctx context.Context, vg string) error {
	groups, err := s.Engine.Groups(view.New(ctx))
	if err != nil {
		return err
	}
	for _, g := range groups {
		if g.Name == vg && g.MissingPVs > 0 {
			return deps.InUse("one of its LUNs is missing on %s; see 'virtlvm status' there", s.Host)
		}
	}
	return nil
}
