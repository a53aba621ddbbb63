package prereq

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestOpenGLNeedsARenderNode(t *testing.T) {
	for graphics, isNeeded := range map[string]bool{
		"<graphics type='egl-headless'/>":                      true,
		"<graphics type='spice'><gl enable='yes'/></graphics>": true,
		"<graphics type='spice'><gl enable='no'/></graphics>":  false,
		"<graphics type='vnc'/>":                               false,
	} {
		needs := interfaceNeeds([]byte("<domain><devices>" + graphics + "</devices></domain>"))
		assert.Equal(t, isNeeded, slices.ContainsFunc(needs, func(n Need) bool { return n.Name == "/dev/dri" }), graphics)
	}
}
