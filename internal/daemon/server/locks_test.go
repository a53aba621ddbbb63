package server

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
)

// fakeLocks notes what it was asked.
type fakeLocks struct{ asked []string }

func (f *fakeLocks) note(words ...string) { f.asked = append(f.asked, strings.Join(words, " ")) }

func (f *fakeLocks) Show(_ context.Context, volume string) (api.Lock, error) {
	f.note("show", volume)
	return api.Lock{Volume: volume}, nil
}

func (f *fakeLocks) List(_ context.Context, vg string, cluster bool) ([]api.Lock, error) {
	f.note("list", vg, map[bool]string{true: "everybody", false: "alone"}[cluster])
	return []api.Lock{}, nil
}

func (f *fakeLocks) Stale(_ context.Context, vg string) ([]api.StaleHint, error) {
	f.note("stale", vg)
	return []api.StaleHint{}, nil
}

func (f *fakeLocks) Where(_ context.Context, volume, op, on string) (api.Endpoint, error) {
	f.note("where", volume, op, on)
	return api.Endpoint{Host: "kvm-b"}, nil
}

func (f *fakeLocks) Transfer(_ context.Context, req api.TransferRequest, by string) (api.TransferResult, error) {
	f.note("transfer", req.Volumes[0], req.To, strings.Fields(by)[0])
	return api.TransferResult{Command: 7}, nil
}

func (f *fakeLocks) HostList(context.Context) ([]api.Host, error) {
	f.note("hosts")
	return []api.Host{}, nil
}

func lockServer() (*Server, *fakeLocks) {
	l := &fakeLocks{}
	return New(Options{
		Engine: &fakeEngine{}, Journal: &fakeJournal{}, Log: slog.New(slog.DiscardHandler), Version: api.Version{Version: "1.2.3", Host: "kvm-b"},
		Spool: func() api.SpoolSummary { return api.SpoolSummary{} }, Locks: l,
	}), l
}

func TestLockRoutes(t *testing.T) {
	for _, c := range []struct {
		method, path, body string
		status             int
		contains, asked    string
	}{
		{"GET", "/v1/locks", "", 200, `[]`, "list  alone"},
		{"GET", "/v1/locks?vg=vg_san&cluster=true", "", 200, `[]`, "list vg_san everybody"},
		{"GET", "/v1/locks?cluster=perhaps", "", 400, `cluster=\"perhaps\" is neither true nor false`, ""},
		{"GET", "/v1/locks/show?volume=vg_san/vm1", "", 200, `"volume":"vg_san/vm1"`, "show vg_san/vm1"},
		{"GET", "/v1/locks/stale?vg=vg_san", "", 200, `[]`, "stale vg_san"},
		{"GET", "/v1/locks/where?volume=vg_san/vm1&op=read&on=kvm-b", "", 200, `"host":"kvm-b"`, "where vg_san/vm1 read kvm-b"},
		{"GET", "/v1/hosts", "", 200, `[]`, "hosts"},
		{"POST", "/v1/locks/transfer", `{"volumes":["vg_san/vm1"],"to":"kvm-b"}`, 200, `"command":7`, "transfer vg_san/vm1 kvm-b operator"},
		{"POST", "/v1/locks/transfer", `{`, 400, "cannot read the request", ""},
	} {
		for _, writable := range []bool{true, false} {
			s, locks := lockServer()
			path := filepath.Join(t.TempDir(), "s")
			l, err := net.Listen("unix", path)
			require.NoError(t, err)
			srv := s.HTTP(writable)
			go func() { _ = srv.Serve(l) }()
			client := &http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
				return (&net.Dialer{}).DialContext(ctx, "unix", path)
			}}}
			status, body := ask(t, client, c.method, c.path, c.body)
			if c.method == "POST" && !writable {
				assert.Equal(t, http.StatusForbidden, status, "everybody may look, and nobody but operators may move")
				assert.Empty(t, locks.asked)
			} else {
				assert.Equal(t, c.status, status, "%s %s: %s", c.method, c.path, body)
				assert.Contains(t, body, c.contains)
				assert.Equal(t, c.asked, strings.Join(locks.asked, ","))
			}
			client.CloseIdleConnections()
			require.NoError(t, srv.Close())
		}
	}
}
