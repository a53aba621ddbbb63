package admin

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/command/all"
	"virtlvm/internal/command/shared/deps"
)

func TestEveryCommandTypeIsAStep(t *testing.T) {
	for kind := range all.All(deps.Deps{}) {
		assert.Contains(t, weighted(), kind, "add an action for this command type")
	}
}

func TestSequenceText(t *testing.T) {
	s := Long(1, 100)
	parsed, err := ParseSequence(s.String())
	require.NoError(t, err)
	assert.Equal(t, s, parsed)
	_, err = ParseSequence("1,volume.shred:2")
	require.ErrorContains(t, err, "invalid step")
}
