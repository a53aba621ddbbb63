package domainedit

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestMoreMemoryWidensAddresses(t *testing.T) {
	for _, test := range []struct {
		cpu  string
		gib  int64
		want string
	}{
		{`<cpu mode="custom"/>`, 960, ""},
		{`<cpu mode="custom"/>`, 1000, `bits="42"`},
		{``, 4096, `bits="43"`},
		{`<cpu><maxphysaddr mode="emulate" bits="46"/></cpu>`, 1000, `bits="46"`},
		{`<cpu mode="host-passthrough"/>`, 1000, ""},
	} {
		doc, err := (&Edit{Memory: test.gib << 30}).Apply([]byte("<domain><memory>1024</memory><vcpu>1</vcpu>" + test.cpu + "</domain>"))
		require.NoError(t, err)
		if test.want == "" {
			assert.NotContains(t, string(doc), "maxphysaddr")
		} else {
			assert.Contains(t, string(doc), test.want)
		}
	}
}
