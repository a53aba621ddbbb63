package server

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
)

// echoPeer is a test server whose responses contain the caller's name and the requested UUID. It counts requests and contacts.
type echoPeer struct {
	socket          string
	answered, heard atomic.Int32
	deaf            atomic.Bool // a contact cannot be recorded
}

func (p *echoPeer) options() Options {
	echo := func(_ context.Context, peer string, q api.GuestQuery) (api.GuestAnswer, error) {
		p.answered.Add(1)
		return api.GuestAnswer{State: peer + " " + q.UUID}, nil
	}
	claims := func(context.Context, string, api.ClaimsQuery) (api.ClaimsAnswer, error) {
		return api.ClaimsAnswer{}, nil
	}
	return Options{
		Log: slog.New(slog.DiscardHandler), PeerRoutes: []api.PeerRoute{api.CallGuest.Handle(echo), api.CallClaims.Handle(claims)},
		Heard: func(context.Context, string) error {
			if p.heard.Add(1); p.deaf.Load() {
				return api.NewError(api.KindDatabase, "cannot record the contact")
			}
			return nil
		},
	}
}

func newEchoPeer(t *testing.T) *echoPeer {
	p := &echoPeer{socket: filepath.Join(t.TempDir(), "s")}
	l, err := net.Listen("unix", p.socket)
	require.NoError(t, err)
	srv := New(p.options()).HTTPPeer()
	go func() { _ = srv.Serve(PeerListener(l)) }()
	t.Cleanup(func() { _ = srv.Close() })
	return p
}

func send(t *testing.T, path, route, body string) (int, string) {
	t.Helper()
	conn := open(t, path, "PEER kvm-b\n")
	go func() { // the server may answer before it has read everything
		_, _ = fmt.Fprintf(conn, "POST %s HTTP/1.1\r\nHost: x\r\n%s: 0.6.0\r\nContent-Length: %d\r\n\r\n", route, api.HeaderRelease, len(body))
		_, _ = io.WriteString(conn, body)
	}()
	return response(t, bufio.NewReader(conn))
}

func TestPeerRouteIgnoresUnknownFields(t *testing.T) {
	status, body := send(t, newEchoPeer(t).socket, api.CallGuest.Path+"?newer=1",
		`{"uuid":"u1","peer":"kvm-x","of_the_next_release":{"a":[1]}}`)
	assert.Equal(t, http.StatusOK, status)
	assert.Contains(t, body, "kvm-b u1")
}

func TestPeerRouteIsForPeersOnly(t *testing.T) {
	w := httptest.NewRecorder()
	New(new(echoPeer).options()).mux.ServeHTTP(w, httptest.NewRequest(http.MethodPost, api.CallGuest.Path, strings.NewReader("{}")))
	assert.Equal(t, http.StatusForbidden, w.Code)
}

func TestContactIsRecordedBeforeTheAnswer(t *testing.T) {
	p := newEchoPeer(t)
	send(t, p.socket, api.CallGuest.Path, "{}")
	conn := open(t, p.socket, "PEER kvm-b\n")
	request(t, conn, bufio.NewReader(conn), "GET", api.RouteVersion)
	send(t, p.socket, api.CallClaims.Path, "{}") // its handler records the contact
	assert.EqualValues(t, 2, p.heard.Load())

	p.deaf.Store(true)
	status, body := send(t, p.socket, api.CallGuest.Path, "{}")
	assert.Equal(t, http.StatusServiceUnavailable, status)
	assert.Contains(t, body, "cannot record the contact")
	assert.EqualValues(t, 1, p.answered.Load())
}

func TestInvalidPeerRequests(t *testing.T) {
	p := newEchoPeer(t)
	for name, tt := range map[string]struct{ body, want string }{
		"empty":        {"", "cannot read the request"},
		"binary":       {"\x00\xff\xfe", "cannot read the request"},
		"truncated":    {`{"uuid":"u1`, "cannot read the request"},
		"list":         {`[1,2]`, "cannot read the request"},
		"wrong type":   {`{"uuid":7}`, "cannot read the request"},
		"oversized":    {`{"uuid":"` + strings.Repeat("x", api.MaxSmallRequest) + `"}`, "larger than 65536 bytes"},
		"never closed": {strings.Repeat("[", api.MaxSmallRequest+1), `"kind":"bad_request"`},
	} {
		status, body := send(t, p.socket, api.CallGuest.Path, tt.body)
		assert.Equal(t, http.StatusBadRequest, status, name)
		assert.Contains(t, body, tt.want, name)
	}
	assert.Zero(t, p.answered.Load())
}
