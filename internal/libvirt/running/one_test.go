package running

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/dirstamp"
)

func TestObserveGuestNoticesEachChange(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(*host)
		want   Liveness
		passes uint64
	}{
		"nothing":         {func(*host) {}, Alive, 0},
		"another file":    {func(h *host) { require.NoError(h.t, os.WriteFile(filepath.Join(h.run, "vm2.pid"), nil, 0o600)) }, Alive, 0},
		"a twin":          {func(h *host) { h.write("vm2", strings.ReplaceAll(h.status(), "vm1", "vm2")) }, Unknown, 1},
		"an exit":         {(*host).end, Gone, 1},
		"a replaced file": {func(h *host) { h.write("vm1", "<domstatus") }, Unknown, 1},
		"damage in place": {func(h *host) { require.NoError(h.t, os.WriteFile(filepath.Join(h.run, "vm1.xml"), nil, 0o600)) }, Unknown, 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := newHost(t)
			g, err := parseStatus([]byte(h.status()))
			require.NoError(t, err)
			h.write("vm1", h.status())
			h.process(3600, "S", 77, qemuArgs("vm1", g.UUID)...)
			time.Sleep(dirstamp.Resolution + 50*time.Millisecond)
			require.Equal(t, Alive, h.look().Liveness("", "vm1"))

			tc.change(h)
			before := h.passes.begun.Load()
			s, err := h.ObserveGuest("vm1", "")
			require.NoError(t, err)
			assert.Equal(t, tc.want, s.Liveness("", "vm1"))
			assert.Equal(t, tc.passes, h.passes.begun.Load()-before)
		})
	}
}

func TestObserveGuestFindsANewGuest(t *testing.T) {
	h := newHost(t)
	g, err := parseStatus([]byte(h.status()))
	require.NoError(t, err)
	require.Equal(t, Gone, h.look().Liveness(g.UUID, ""))

	h.write("vm1", h.status())
	h.process(3600, "S", 77, qemuArgs("vm1", g.UUID)...)
	s, err := h.ObserveGuest("", g.UUID)
	require.NoError(t, err)
	assert.Equal(t, Alive, s.Liveness(g.UUID, ""))
}
