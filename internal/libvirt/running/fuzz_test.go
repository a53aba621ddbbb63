package running

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
)

func FuzzStatus(f *testing.F) {
	f.Add([]byte(`<domstatus state='paused' reason='migration' pid='7'><qemuCaps><flag name='kvm'/></qemuCaps>
<job type='none' async='migration out' phase='perform3' asyncStarted='1'/>
<domain type='kvm' id='1'><name>vm1</name><uuid>11111111-2222-4333-8444-000000000001</uuid><devices/></domain></domstatus>`))
	f.Fuzz(func(t *testing.T, doc []byte) {
		g, err := parseStatus(doc)
		if err != nil {
			return
		}
		require.NotEmpty(t, g.UUID)
		// libvirt may be rewriting the file.
		_, err = parseStatus(doc[:max(0, bytes.Index(doc, []byte("domstatus")))+len("domstatus")])
		require.Error(t, err)
	})
}
