package server

import (
	"net/http"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
)

func TestRoutesMatchTheSpecification(t *testing.T) {
	f := newFixture(t)
	status, text := f.get(f.ro, 0, api.RouteOpenAPI)
	require.Equal(t, http.StatusOK, status)
	spec, err := openapi3.NewLoader().LoadFromData([]byte(text))
	require.NoError(t, err)
	documented := map[string]*openapi3.Operation{}
	for path, item := range spec.Paths.Map() {
		for method, op := range item.Operations() {
			documented[method+" "+path] = op
		}
	}
	access := map[Access]string{AccessAny: "read", AccessRead: "read", AccessHistory: "history", AccessWrite: "write", AccessRoot: "root"}
	for _, r := range f.server.routes() {
		if r.access == AccessPeer || r.pattern == "POST "+api.RouteHook {
			continue
		}
		op := documented[r.pattern]
		require.NotNil(t, op, "docs/openapi.yaml lacks %s", r.pattern)
		delete(documented, r.pattern)
		assert.Equal(t, access[r.access], op.Extensions["x-access"], r.pattern)
		assert.Equal(t, f.server.delegateRoutes()[r.pattern] != nil, op.Extensions["x-delegable"] == true, r.pattern)

		bad := map[string]string{"plan=true": "unknown query parameter", "a=%zz": "malformed", "a=1;b=2": "malformed"}
		var params parameters
		for _, ref := range op.Parameters {
			p := ref.Value
			switch {
			case p.In != "query":
				continue
			case p.Required:
				params.required = append(params.required, p.Name)
				bad[""] = "is required"
			default:
				params.optional = append(params.optional, p.Name)
			}
			typ := p.Schema.Value.Type
			if !typ.Is("array") {
				bad[p.Name+"=1&"+p.Name+"=0"] = "must not be repeated"
			}
			if typ.Is("integer") || typ.Is("boolean") {
				for _, value := range []string{"", "=-1", "=1x", "=99999999999999999999"} {
					bad[p.Name+value] = p.Name + "="
				}
			}
		}
		assert.Equal(t, params, queryParameters[r.pattern], r.pattern)
		for query, want := range bad {
			line := strings.Replace(r.pattern, "{id}", "1", 1) + "?" + query
			status, body := f.read(f.send(f.rw, 0, line))
			assert.Equal(t, http.StatusBadRequest, status, line)
			assert.Contains(t, body, want, line)
		}
	}
	assert.Empty(t, documented, "documented, but not served")
}
