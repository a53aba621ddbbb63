package client

import (
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
)

func TestClientFiltersForADaemonThatCannot(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "s")
	listener, err := (&net.ListenConfig{}).Listen(t.Context(), "unix", socket)
	require.NoError(t, err)
	daemon := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var answer any = api.ClusterGuests{Guests: []api.ClusterGuest{{Name: "vm1"}, {Name: "vm2"}}}
		if r.URL.RawQuery != "" {
			w.WriteHeader(http.StatusBadRequest)
			answer = api.NewError(api.KindBadRequest, `unknown query parameter "guest": GET /v1/cluster/guests accepts none`)
		}
		assert.NoError(t, json.NewEncoder(w).Encode(answer))
	}))
	require.NoError(t, daemon.Listener.Close())
	daemon.Listener = listener
	daemon.Start()
	defer daemon.Close()
	c := New(Options{Socket: socket})
	defer c.Close()

	found, err := c.ClusterGuestsOf(t.Context(), "vm2")
	require.NoError(t, err)
	assert.Equal(t, []api.ClusterGuest{{Name: "vm2"}}, found.Guests)
}
