package server

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/clusterlog"
	"virtlvm/internal/service/audit"
)

func TestEveryChangeIsAudited(t *testing.T) {
	t.Parallel()
	s := &Server{Options: Options{Locks: struct{ Locks }{}, Checker: struct{ Checker }{}}}
	for _, r := range s.routes() {
		if path, changes := strings.CutPrefix(r.pattern, "POST "); changes && r.access != AccessPeer {
			assert.Contains(t, auditedRoutes, path)
		}
	}
}

// rejectingNotifier quotes the secret of a target in its error.
type rejectingNotifier struct{ Notifier }

func (rejectingNotifier) Set(_ context.Context, q api.NotifySetRequest) (api.Replication, error) {
	return api.Replication{}, badRequest("invalid URL %q", q.Webhook.URL)
}

// refusingCommands refuses everything, as for a protected guest.
type refusingCommands struct{ Commands }

func (refusingCommands) Request(context.Context, api.CommandRequest, string) (api.Command, error) {
	return api.Command{}, api.NewError(api.KindInUse, "it exists")
}

func (refusingCommands) Preview(_ context.Context, q api.CommandRequest) (api.CommandPlan, error) {
	if q.Kind == api.KindGuestDelete {
		return api.CommandPlan{}, api.NewError(api.KindInUse, "it is protected")
	}
	return api.CommandPlan{}, nil
}

func TestAuditHasRefusalsButNoSecrets(t *testing.T) {
	t.Parallel()
	var entries []api.AuditEntry
	quiet, dir := slog.New(slog.DiscardHandler), t.TempDir()
	history := clusterlog.New(clusterlog.Options{
		Path: dir + "/log.db", Now: time.Now, Log: quiet, Identify: func(string) string { return "" },
	})
	defer history.Close()
	s := New(Options{
		Engine: &fakeEngine{}, Commands: refusingCommands{}, Notifier: rejectingNotifier{},
		Log: quiet, Audit: audit.New(audit.Options{
			History: history, Proc: t.TempDir(), Now: time.Now, Log: quiet, Publish: func(e api.AuditEntry) {
				e.Time = time.Time{}
				entries = append(entries, e)
			},
		}),
	})
	post := func(c caller, path, body string) {
		r := httptest.NewRequestWithContext(context.WithValue(t.Context(), callerKey{}, c), http.MethodPost, path, strings.NewReader(body))
		s.mux.ServeHTTP(httptest.NewRecorder(), r)
	}
	root, member := caller{known: true, writable: true}, caller{known: true, writable: true, uid: 54321}
	post(root, api.RouteNotifySet, `{"name": "ops", "webhook": {"url": "s3cret"}}`)
	post(member, api.RouteCommands, `{"kind": "guest.create", "args": {"name": "web", "user_data": "s3cret"}}`)
	post(member, api.RouteCommandPlan, `{"kind": "guest.start", "args": {"guest": "db"}}`)
	post(member, api.RouteCommandPlan, `{"kind": "guest.delete", "args": {"guest": "db"}}`)
	post(member, api.RouteFenced, `{"host": "kvm-b"}`)
	post(member, api.RouteActivate, `{"volume": "vg/lv"}`)
	const refused, none = api.AuditRefused, "permission denied for uid 54321: this operation requires root"
	for i := range entries {
		entries[i].Guests = append([]string(nil), entries[i].Guests...)
	}
	assert.Equal(t, []api.AuditEntry{
		{User: "root", Command: "notify.set", Object: "ops", Result: refused, Detail: "bad_request"},
		{User: "54321", Command: "guest.create", Object: "web", Guests: []string{"web"}, Result: refused, Detail: "it exists"},
		{User: "54321", Command: "guest.delete", Plan: true, Object: "db", Guests: []string{"db"}, Result: refused, Detail: "it is protected"},
		{User: "54321", Command: "host.fenced", Object: "kvm-b", Result: refused, Detail: none},
		{User: "54321", Command: "volume.activate", Object: "vg/lv", Result: api.AuditSucceeded},
	}, entries)
	files, _ := filepath.Glob(dir + "/*")
	for _, file := range files {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		assert.NotContains(t, string(text), "s3cret")
	}

	entries = nil
	for range 100 {
		post(caller{known: true, uid: 54321}, api.RouteCommands, "")
	}
	assert.NotEmpty(t, entries)
	assert.LessOrEqual(t, len(entries), 40, "the limit of two hours")
}

func TestFailedNotificationTestIsAFailure(t *testing.T) {
	t.Parallel()
	result, detail := resultOfTests([]api.NotifyTest{{Host: "kvm-a"}, {Host: "kvm-b", Problem: "https://s3cret refuses it"}})
	assert.Equal(t, api.AuditFailed, result)
	assert.Equal(t, "the message was not sent by kvm-b", detail)
	result, _ = resultOfTests([]api.NotifyTest{{Host: "kvm-a"}})
	assert.Equal(t, api.AuditSucceeded, result)
}
