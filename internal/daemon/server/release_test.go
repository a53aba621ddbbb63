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

func TestOnlyPeersThatStateNoReleaseAreChecked(t *testing.T) {
	s := &Server{Options: Options{PeerRelease: func(_ context.Context, name string) error { return api.Version{}.CheckRelease(name) }}}
	call := func(access Access, release string) error {
		ctx := context.WithValue(t.Context(), callerKey{}, caller{peer: &peerConn{name: "kvm-a"}})
		req := httptest.NewRequestWithContext(ctx, http.MethodPost, "/", nil)
		req.Header.Set(api.HeaderRelease, release)
		_, err := s.ofSupportedRelease(route{"", access, func(*http.Request) (any, error) { return api.None{}, nil }}).handle(req)
		return err
	}

	err := call(AccessPeer, "")
	require.ErrorContains(t, err, "upgrade virtlvm on kvm-a")
	assert.NotEqual(t, api.KindNotFound, api.KindOf(err), "it would take that for a missing route")
	require.NoError(t, call(AccessPeer, "0.6.0"))
	require.NoError(t, call(AccessAny, ""), "two hosts would call each other back without end")
}
