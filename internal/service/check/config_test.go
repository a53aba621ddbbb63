package check

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
)

func TestConfigProblems(t *testing.T) {
	c := New(Sources{Scope: func() []string { return []string{"vg_san", "vg_sna"} }}, nil)
	assert.Empty(t, c.ConfigProblems(api.Status{}))
	problems := c.ConfigProblems(api.Status{Ready: true, VGs: []api.VG{{Name: "vg_san"}}})
	require.Len(t, problems, 1)
	assert.Contains(t, problems[0].Condition(), "vg_sna is named in virtlvm.toml")
}
