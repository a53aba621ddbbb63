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

func release040(v *api.Version) {
	v.Version = "0.4.0"
	v.Features = []string{"thin-volumes", "disk-identities"}
}

func TestEarlierReleaseIsRefusedUntilItIsUpgraded(t *testing.T) {
	const text = "kvm-b runs virtlvm 0.4.0, but this release needs 0.5.0 or later on every host; upgrade virtlvm on kvm-b"
	h := newHost(t, echo)
	h.restartWith(release040)
	p := knowing(t, h)

	_, probed := p.Probe(t.Context(), "kvm-b")
	for _, err := range []error{p.CheckCaller(t.Context(), "kvm-b"), post(t, p), probed} {
		require.EqualError(t, err, text)
		assert.Equal(t, api.KindUnreachable, api.KindOf(err))
		assert.True(t, api.Answered(err), "the host is up")
	}

	h.restartWith(func(v *api.Version) { *v = goodVersion() })
	require.NoError(t, p.CheckCaller(t.Context(), "kvm-b"))
	require.NoError(t, post(t, p))
}

func TestCallerThatCannotBeCalledBack(t *testing.T) {
	loseName := func(v *api.Version) { v.Host = "" }

	h := newHost(t, echo)
	h.restartWith(loseName)
	p := knowing(t, h)
	require.NoError(t, p.CheckCaller(t.Context(), "kvm-b"))
	require.NoError(t, p.CheckCaller(t.Context(), "kvm-b"))
	assert.EqualValues(t, 1, h.opened.Load(), "each request has waited for a call back")

	h = newHost(t, echo)
	h.restartWith(release040)
	p = knowing(t, h)
	require.Error(t, post(t, p))
	h.restartWith(loseName)
	require.ErrorContains(t, p.CheckCaller(t.Context(), "kvm-b"), "runs virtlvm 0.4.0")
}
