package rpc

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestRelocate(t *testing.T) {
	const rest = `<backingStore type="file"><source file="/kept"/></backingStore></backingStore></disk><filesystem><source file="/top"/></filesystem></devices></domain>`
	doc, err := Relocate([]byte(`<domain><devices><disk type='file'><source file='/top'><encryption/></source><backingStore type='volume'><source pool='p' volume='base'/>`+rest),
		func(s DiskSource) string {
			return map[string]string{"/top": "/dev/vg/top", "p/base": "/a&b"}[s.String()]
		})
	require.NoError(t, err)
	assert.Equal(t, `<domain><devices><disk type="block"><source dev="/dev/vg/top"><encryption/></source><backingStore type="file"><source file="/a&amp;b"/>`+rest, string(doc))
}
