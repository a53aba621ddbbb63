package domainedit

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
)

func TestWithChains(t *testing.T) {
	const secret = `<encryption format="luks"><secret type="passphrase" usage="a&amp;b"/></encryption>`
	luks := api.Encryption{Format: "luks", Usage: "a&b"}
	doc, err := WithChains([]byte(`<domain><name>old</name><devices><disk type="volume"><source pool="p" volume="v"/><target dev="vda"/>`+secret+
		`<backingStore type="file"><source file="/base"><seclabel relabel="no"/></source></backingStore></disk></devices></domain>`),
		"new", map[string][]api.Image{"vda": {{Path: "/dev/vg/top", Format: "qcow2", Encryption: luks}, {Path: "/base", Format: "raw"}}})
	require.NoError(t, err)
	assert.Equal(t, `<domain><name>new</name><devices><disk type="block"><source dev="/dev/vg/top">`+secret+`</source><target dev="vda"/><driver type="qcow2"/>`+
		`<backingStore type="file"><format type="raw"/><source file="/base"><seclabel relabel="no"/></source><backingStore/></backingStore></disk></devices></domain>`, string(doc))
}
