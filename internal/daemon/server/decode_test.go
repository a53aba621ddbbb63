package server

import (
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
