package server

import (
	"bufio"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
)

func TestClientRoutesRefuseUnknownInput(t *testing.T) {
	s := New(Options{Engine: &fakeEngine{}, Commands: &fakeCommands{}, Locks: &fakeLocks{}, Checker: &fakeChecker{}})
	for _, route := range s.routes() {
		path, isPost := strings.CutPrefix(route.pattern, "POST ")
		if !isPost || route.access == AccessPeer {
			continue
		}
		for _, c := range []struct{ body, want string }{
			{`{"dry_run":true}`, `unknown field "dry_run"`},
			{`{} {"plan":true}`, "after the JSON object"},
			{`{},"plan":true}`, "after the JSON object"},
		} {
			r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, path, strings.NewReader(c.body))
			r.SetPathValue("id", "1")
			_, err := route.handle(r)
			if path == api.RouteHook {
				assert.NoError(t, err)
				continue
			}
			require.ErrorContains(t, err, c.want, path)
			assert.Equal(t, api.KindBadRequest, api.KindOf(err), path)
		}
	}
}

func TestPeerRoutesIgnoreUnknownInput(t *testing.T) {
	path, _ := peerSocket(t, nil)
	const body = `{"sequence":1,"newer":true}`
	conn := open(t, path, fmt.Sprintf("PEER kvm-a\nPOST %s?newer=1 HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n%s", api.RoutePeerCommandAck, len(body), body))
	status, text := response(t, bufio.NewReader(conn))
	assert.Equal(t, http.StatusOK, status, text)
}
