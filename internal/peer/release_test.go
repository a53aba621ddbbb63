package peer

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
)

func (h *fakeHost) restartWith(change func(*api.Version)) {
	h.mu.Lock()
	change(&h.version)
	h.mu.Unlock()
	h.cut()
}

func release050(v *api.Version) {
	v.Version = "0.5.0"
	v.Features = []string{"thin-volumes", "everyday-commands"}
}

func TestEarlierReleaseIsRefusedUntilItIsUpgraded(t *testing.T) {
	const text = "kvm-b runs virtlvm 0.5.0, but this release needs 0.6.0 or later on every host; upgrade virtlvm on kvm-b"
	h := newHost(t, echo)
	h.restartWith(release050)
	p := knowing(t, h)

	_, probed := p.Probe(t.Context(), "kvm-b")
	for _, err := range []error{post(t, p), probed} {
		require.EqualError(t, err, text)
		assert.Equal(t, api.KindUnreachable, api.KindOf(err))
		assert.True(t, api.Answered(err), "the host is up")
	}

	h.restartWith(func(v *api.Version) { *v = goodVersion() })
	require.NoError(t, post(t, p))
}
