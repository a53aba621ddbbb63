package holders

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/san/lease"
)

func TestCanonicalName(t *testing.T) {
	hosts := map[int]lease.Host{}
	for id, name := range []string{"", "a", "a", "b.east", "c.east", "c.west", "dd", "DD", "e", "e.east"} {
		hosts[id] = lease.Host{Name: name}
	}
	for name, want := range map[string]string{"A": "a", "A.east": "a", "B": "b.east", "C.West": "c.west", "E": "e", "E.east": "e.east"} {
		assert.Equal(t, want, canonicalName(hosts, name), name)
	}
	for _, name := range []string{"a", "b.west", "c", "dd", "DD", "Dd", "z", ".east"} {
		assert.Equal(t, name, canonicalName(hosts, name))
	}
}

func TestRequestsAcceptHostSpellings(t *testing.T) {
	w := newWorld(1, 3)
	w.held(0, 2, ex)
	for _, name := range []string{"KVM-B", "kvm-b.example.com"} {
		e, err := w.locks(t).Where(t.Context(), "vg/lv0", api.OpRead, name)
		require.NoError(t, err)
		assert.Equal(t, "kvm-b", e.Host)

		r, err := w.locks(t).Transfer(t.Context(), api.TransferRequest{Volumes: []string{"vg/lv0"}, To: name}, "test")
		require.NoError(t, err)
		assert.Equal(t, "kvm-b", r.To)
		assert.Equal(t, []api.Transfer{{Volume: "vg/lv0"}}, r.Volumes, "the holder keeps its lock")
	}
}
