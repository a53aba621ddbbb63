package domainedit

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestWithNewGenID(t *testing.T) {
	const old = "43dc0cf8-809b-4adb-9bea-a9abb5f3d90e"
	seen := map[string]bool{}
	for _, genid := range []string{"<genid/>", "<genid>" + old + "</genid>", "<genid>" + old + "</genid>"} {
		doc, err := WithNewGenID([]byte("<domain><name>vm1</name>" + genid + "</domain>"))
		require.NoError(t, err)
		assert.Regexp(t, `^<domain><name>vm1</name><genid>[-0-9a-f]{36}</genid></domain>$`, string(doc))
		assert.NotContains(t, string(doc), old)
		seen[string(doc)] = true
	}
	assert.Len(t, seen, 3)

	const without = "<domain type='kvm'><metadata><genid>x</genid></metadata></domain>"
	doc, err := WithNewGenID([]byte(without))
	require.NoError(t, err)
	assert.Equal(t, without, string(doc))
	_, err = WithNewGenID([]byte("<domain><"))
	assert.Error(t, err)
}
