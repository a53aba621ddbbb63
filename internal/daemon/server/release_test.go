package server

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
)

func TestPeerThatStatesNoReleaseIsRefused(t *testing.T) {
	call := func(access Access, release string) error {
		ctx := context.WithValue(t.Context(), callerKey{}, caller{peer: &peerConn{name: "kvm-a"}})
		req := httptest.NewRequestWithContext(ctx, http.MethodPost, "/", nil)
		req.Header.Set(api.HeaderRelease, release)
		_, err := ofSupportedRelease(route{"", access, func(*http.Request) (any, error) { return api.None{}, nil }}).handle(req)
		return err
	}

	err := call(AccessPeer, "")
	require.EqualError(t, err,
		"kvm-a runs virtlvm 0.5.0 or earlier, but this release needs 0.6.0 or later on every host; upgrade virtlvm on kvm-a")
	assert.NotEqual(t, api.KindNotFound, api.KindOf(err), "it would take that for a missing route")
	require.NoError(t, call(AccessPeer, "0.6.0"))
	require.NoError(t, call(AccessAny, ""), "it still gets the version")
}
