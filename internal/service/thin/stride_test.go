package thin

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/disk/capacity"
)

func TestFewExtensionsReachTerabytes(t *testing.T) {
	g := gauge{size: capacity.DefaultStep, step: capacity.DefaultStep, virtual: 2 << 40}
	extensions := 0
	for ; g.size < g.virtual; extensions += 4 {
		g.end, g.vgFree = g.size-g.step/2, 8<<40+4<<30-4*g.size
		next := g.target(0)
		require.LessOrEqual(t, next-g.size, max(g.step, min(max(g.size/16, 3<<30), g.vgFree/8)))
		g.size = next
	}
	assert.Less(t, extensions, 500)
	assert.LessOrEqual(t, g.size, g.full()+g.step)
}
