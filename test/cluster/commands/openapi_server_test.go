package commands

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"sync"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/getkin/kin-openapi/openapi3filter"
	"github.com/getkin/kin-openapi/routers"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/daemon/server"
	"virtlvm/test/cluster/rig"
)

// specServer serves kvm-a and validates every request and response against docs/openapi.yaml.
type specServer struct {
	t      *testing.T
	spec   *openapi3.T
	socket string
	called sync.Map // operation IDs
}

// fixedChecker replaces the checks, which inspect the operating system.
type fixedChecker struct{ server.Checker }

func (fixedChecker) ConfigProblems(api.Status) []*alarm.Problem { return nil }

func (fixedChecker) Check(context.Context) (api.CheckReport, error) {
	return api.CheckReport{Results: []api.CheckResult{{State: api.CheckWarn, Repairs: []api.Repair{{Argv: []string{"vgchange"}}}}}}, nil
}

func (c fixedChecker) Cluster(ctx context.Context) ([]api.CheckReport, error) {
	report, err := c.Check(ctx)
	return []api.CheckReport{report}, err
}

func (fixedChecker) Fix(context.Context, string, string) (api.Command, error) {
	return api.Command{}, api.NewError(api.KindNotFound, "nothing to repair")
}

func newSpecServer(t *testing.T, r *rig.Rig) *specServer {
	spec, err := rig.StrictSpec()
	require.NoError(t, err)
	m := r.Manage()
	t.Cleanup(m.End)
	r.NewScheduler(r.A)
	o := r.A.Node().ServerOptions()
	o.Checker, o.Metrics = fixedChecker{}, func(context.Context, io.Writer) error { return nil }
	srv := server.New(o).HTTP(true)
	s, mux := &specServer{t: t, spec: spec, socket: filepath.Join(t.TempDir(), "s")}, http.NewServeMux()
	for path, item := range spec.Paths.Map() {
		for method, op := range item.Operations() {
			mux.Handle(method+" "+path, s.validate(&routers.Route{Spec: spec, PathItem: item, Operation: op}, srv.Handler))
		}
	}
	srv.Handler, srv.WriteTimeout = mux, 0 // a recorder cannot renew the deadline
	l, err := net.Listen("unix", s.socket)
	require.NoError(t, err)
	go func() { _ = srv.Serve(l) }()
	t.Cleanup(func() { _ = srv.Close() })
	return s
}

func (s *specServer) validate(route *routers.Route, next http.Handler) http.HandlerFunc {
	options := &openapi3filter.Options{SkipSettingDefaults: true}
	return func(w http.ResponseWriter, r *http.Request) {
		s.called.Store(route.Operation.OperationID, true)
		in := &openapi3filter.RequestValidationInput{
			Request: r, Route: route, PathParams: map[string]string{"id": r.PathValue("id")}, Options: options,
		}
		assert.NoError(s.t, openapi3filter.ValidateRequest(r.Context(), in), r.URL.String())
		rec := httptest.NewRecorder()
		next.ServeHTTP(rec, r)
		out := &openapi3filter.ResponseValidationInput{RequestValidationInput: in, Status: rec.Code, Header: rec.Header()}
		assert.NoError(s.t, openapi3filter.ValidateResponse(r.Context(), out.SetBodyBytes(rec.Body.Bytes())), r.URL.String())
		maps.Copy(w.Header(), rec.Header())
		w.WriteHeader(rec.Code)
		_, _ = w.Write(rec.Body.Bytes())
	}
}

// call sends a POST, or a GET if body is nil, and requires a status.
func (s *specServer) call(status int, path string, body any) []byte {
	s.t.Helper()
	method, content := http.MethodGet, &bytes.Buffer{}
	if body != nil {
		method = http.MethodPost
		require.NoError(s.t, json.NewEncoder(content).Encode(body))
	}
	req, err := http.NewRequestWithContext(ctx, method, "http://localhost"+path, content)
	require.NoError(s.t, err)
	req.Header.Set("Content-Type", "application/json")
	dial := func(context.Context, string, string) (net.Conn, error) { return net.Dial("unix", s.socket) }
	resp, err := (&http.Transport{DialContext: dial, DisableKeepAlives: true}).RoundTrip(req)
	require.NoError(s.t, err)
	defer func() { _ = resp.Body.Close() }()
	data, err := io.ReadAll(resp.Body)
	require.NoError(s.t, err)
	require.Equal(s.t, status, resp.StatusCode, "%s: %s", path, data)
	return data
}
