package lvmtext

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const sample = `vg { seqno = 7 volumes { a { host = "} \" {" # }
segment { list = ["x", 1] } } b {} } after = "yes" }`

func TestOutlineSkipsOnlyTheContent(t *testing.T) {
	root, err := Outline(sample, "volumes")
	require.NoError(t, err)
	vg := root.Sections[0]
	assert.EqualValues(t, 7, vg.Number("seqno"))
	assert.Equal(t, "yes", vg.Text("after"))
	volumes := vg.Children("volumes")
	require.Len(t, volumes, 2)
	assert.Empty(t, volumes[0].Sections)
	assert.Equal(t, "b {}", sample[volumes[1].Start:volumes[1].End])

	first, err := Parse(sample[volumes[0].Start:volumes[0].End])
	require.NoError(t, err)
	assert.Equal(t, []string{"x", "1"}, first.Children("a")[0].Values["list"])
}

func TestTruncatedAndDeepTextsAreRefused(t *testing.T) {
	for length := 1; length < len(sample); length++ {
		_, err := Outline(sample[:length], "volumes")
		assert.Error(t, err, sample[:length])
	}
	_, err := Parse(strings.Repeat("a{", maxDepth+1) + strings.Repeat("}", maxDepth+1))
	assert.Error(t, err)
}
