package server

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/limit/limittest"
)

type eventfulEngine struct{ fakeEngine }

func (*eventfulEngine) Status(context.Context) api.Status {
	return api.Status{Events: []api.Incident{{Text: "kvm-b was declared fenced"}}}
}

func TestHistoryBelongsToRootAndTheGroup(t *testing.T) {
	simulate(t, func(t *testing.T, f *fixture) {
		for _, r := range f.server.routes() {
			if r.access == AccessHistory {
				f.expect(f.send(f.ro, outsider, strings.Replace(r.pattern, "{id}", "1", 1)), http.StatusForbidden, "group virtlvm")
			}
		}
		f.expect(f.send(f.ro, outsider, "GET /v1/events?follow=true"), http.StatusForbidden, "group virtlvm")
		f.expect(f.send(f.ro, user, "GET /v1/events"), http.StatusOK, `"id":1`)
		f.expect(f.send(f.ro, 0, "GET /v1/events"), http.StatusOK, `"id":1`)

		f.server.Engine = &eventfulEngine{}
		f.server.Spool = func() api.SpoolSummary { return api.SpoolSummary{} }
		f.expect(f.send(f.ro, user, "GET /v1/status"), http.StatusOK, "declared fenced")
		status, body := f.get(f.ro, outsider, api.RouteStatus)
		assert.Equal(t, http.StatusOK, status)
		assert.NotContains(t, body, "declared fenced")
		assert.Contains(t, body, `"events_withheld":1`)
	})
}

func TestMembershipFollowsTheReadWriteSocket(t *testing.T) {
	path := filepath.Join(t.TempDir(), filepath.Base(api.SocketPath))
	l, err := net.Listen("unix", path)
	require.NoError(t, err)
	defer l.Close()
	client, err := net.Dial("unix", path)
	require.NoError(t, err)
	defer client.Close()
	conn, err := l.Accept()
	require.NoError(t, err)
	defer conn.Close()

	groups := identify(conn).groups
	supplementary, err := os.Getgroups()
	require.NoError(t, err)
	assert.Len(t, groups, len(supplementary)+1)
	require.NoError(t, os.Chmod(path, 0o660))
	assert.True(t, opensReadWriteSocket(conn, groups))
	assert.False(t, opensReadWriteSocket(conn, []uint32{user}))
	require.NoError(t, os.Chmod(path, 0o600))
	assert.False(t, opensReadWriteSocket(conn, groups))
}

func TestRequestPastTheLimitIsRefusedCheaply(t *testing.T) {
	r := httptest.NewRequest(http.MethodPost, api.RouteCommands, strings.NewReader(`{"args":[`+strings.Repeat("{},", 340_000)+`0]}`))
	limittest.Refuses(t, "100000 JSON values", func() error { return decode(r, api.MaxCommandRequest, new(api.CommandRequest)) })
}
