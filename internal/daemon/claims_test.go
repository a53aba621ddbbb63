package daemon

import (
	"context"
	"encoding/json"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/config"
	"virtlvm/internal/daemon/server"
	"virtlvm/internal/engine"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/journal"
)

// silent simulates unreachable peers.
type silent struct{}

func (silent) Call(_ context.Context, host, _ string, _, _ any) error {
	return api.NewError(api.KindUnreachable, "cannot reach "+host+": the connection timed out")
}

// Only exit code 0 of fence_status marks an unreachable member as powered off.
func TestFenceStatus(t *testing.T) {
	dir := t.TempDir()
	write := func(name, text string, mode os.FileMode) string {
		path := filepath.Join(dir, name)
		require.NoError(t, os.WriteFile(path, []byte(text), mode))
		return path
	}
	for name, tt := range map[string]struct {
		command string
		off     bool
		err     string // "" if the program gave a valid result
	}{
		"yes":                 {write("yes", "#!/bin/sh\n[ \"$*\" = kvm-b ]\n", 0o700), true, ""},
		"yes, and talks":      {write("talks", "#!/bin/sh\necho kvm-b is on\necho error >&2\n", 0o700), true, ""},
		"no":                  {write("no", "#!/bin/sh\nexit 1\n", 0o700), false, ""},
		"no, and says yes":    {write("liar", "#!/bin/sh\necho off\nexit 1\n", 0o700), false, ""},
		"does not know":       {write("two", "#!/bin/sh\necho no such plug >&2\nexit 2\n", 0o700), false, "exit code 2: no such plug"},
		"garbage":             {write("bytes", "#!/bin/sh\nhead -c 100000 /dev/urandom\nexit 77\n", 0o700), false, "exit code 77"},
		"a word it lacks":     {write("typo", "#!/bin/sh\nno-such-program-at-all \"$1\"\n", 0o700), false, "exit code 127"},
		"ends by a signal":    {write("killed", "#!/bin/sh\nkill -9 $$\n", 0o700), false, "terminated by signal: killed"},
		"ends by SIGHUP (1)":  {write("hangup", "#!/bin/sh\nkill -1 $$\n", 0o700), false, "terminated by signal: hangup"},
		"hangs":               {write("hangs", "#!/bin/sh\nexec sleep 60\n", 0o700), false, ") timed out"},
		"hangs, says off":     {write("says", "#!/bin/sh\ntrap 'exit 0' TERM\nsleep 60 & wait\n", 0o700), false, ") timed out"},
		"hangs, says no":      {write("nope", "#!/bin/sh\ntrap 'exit 1' TERM\nsleep 60 & wait\n", 0o700), false, ") timed out"},
		"is missing":          {filepath.Join(dir, "missing"), false, "not installed in " + dir},
		"is not executable":   {write("plain", "#!/bin/sh\nexit 0\n", 0o600), false, "not installed in " + dir},
		"is a folder":         {dir, false, "not installed in"},
		"is no program":       {write("nothing", "\x7fELF", 0o700), false, "exec format error"},
		"wants another shell": {write("shell", "#!/no/such/shell\nexit 0\n", 0o700), false, "no such file"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if strings.Contains(name, "SIGHUP") && signal.Ignored(syscall.SIGHUP) {
				t.Skip("SIGHUP is ignored, as under nohup, and so it is by every program started here")
			}
			out := t.TempDir()
			timeout := time.Minute // no answer is late because the machine is slow
			if strings.HasPrefix(name, "hangs") {
				timeout = time.Second
			}
			off, err := new(site).ask(t.Context(), out, tt.command, "kvm-b", timeout)
			assert.Equal(t, tt.off, off)
			if tt.err == "" {
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, err, tt.err)
			}
			// Check the engine's interpretation.
			m := engine.New(engine.Deps{
				Host: "kvm-a", Peers: silent{}, Now: time.Now, Log: slog.New(slog.DiscardHandler),
				FenceStatus: func(context.Context, string) (bool, error) { return off, err },
				Settings: func() env.Settings {
					return env.Settings{Claims: map[string][]string{"vg_old": {"kvm-a", "kvm-b"}}}
				},
			})
			said := m.ClaimBackend.AskMembers(t.Context(), "vg_old")["kvm-b"]
			if tt.off {
				require.EqualError(t, said, "the host is unreachable and considered powered off")
				return
			}
			require.ErrorContains(t, said, "did not report its claims (cannot reach kvm-b: the connection timed out)")
			assert.Equal(t, api.KindUnknown, api.KindOf(said))
		})
	}
}

// A program that ignores SIGTERM is not started again.
func TestFenceStatusThatNeverEnds(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	command := filepath.Join(dir, "deaf")
	require.NoError(t, os.WriteFile(command, []byte("#!/bin/sh\ntrap '' TERM\necho $1 >>"+dir+"/asked\nwhile [ -e $0 -a ! -e "+dir+"/end ]; do sleep 0.1; done\n"), 0o700))
	var s site
	ask := func(host string) error {
		off, err := s.ask(t.Context(), dir, command, host, 3*time.Second)
		assert.False(t, off)
		return err
	}
	asked := func() int {
		data, err := os.ReadFile(filepath.Join(dir, "asked"))
		require.NoError(t, err)
		return strings.Count(string(data), "\n")
	}
	require.ErrorContains(t, ask("kvm-b"), ") timed out")
	require.ErrorContains(t, ask("kvm-b"), "kvm-b is still running")
	assert.Equal(t, 1, asked())
	require.ErrorContains(t, ask("kvm-c"), ") timed out", "about another host")
	require.NoError(t, os.WriteFile(filepath.Join(dir, "end"), nil, 0o600))
	require.Eventually(t, func() bool {
		off, _ := s.ask(t.Context(), dir, command, "kvm-b", time.Minute)
		return off
	}, 10*time.Second, 50*time.Millisecond, "it ends with 0 now")
}

// A host is not considered fenced if fence_status is unset or cannot be run.
func TestFenceStatusOfTheConfiguration(t *testing.T) {
	d := host(t, false, nil)
	off, err := d.fenceStatus(t.Context(), "kvm-b")
	require.NoError(t, err)
	assert.False(t, off)
	cfg := config.Default()
	cfg.Paths.RunDir = t.TempDir()
	cfg.Peers.FenceStatus = filepath.Join(t.TempDir(), "off")
	require.NoError(t, os.WriteFile(cfg.Peers.FenceStatus, []byte("#!/bin/sh\nexit 0\n"), 0o700))
	d.config.Store(cfg)
	require.NoError(t, os.Mkdir(d.outDir(), 0o700))
	off, err = d.fenceStatus(t.Context(), "kvm-b")
	require.NoError(t, err)
	assert.True(t, off)
	require.NoError(t, os.Remove(d.outDir())) // as a full /run would be
	off, err = d.fenceStatus(t.Context(), "kvm-b")
	require.ErrorContains(t, err, "cannot create the output file")
	assert.False(t, off)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	off, err = d.fenceStatus(ctx, "kvm-b")
	require.Error(t, err)
	assert.False(t, off)
}

// Requests of all kinds are counted, those of `virtlvm check` as well.
func TestRequestsToHostsAreCounted(t *testing.T) {
	d := host(t, false, nil)
	d.Config().Peers.Hosts["kvm-b"] = "unix://" + filepath.Join(t.TempDir(), "none.sock")
	d.counters = newCounters()
	d.peers = d.newPeers(d.Host, d.Log)
	t.Cleanup(d.peers.Close)
	_, err := d.peers.Probe(t.Context(), "kvm-b") // check
	require.Error(t, err)
	require.Error(t, d.peers.Do(t.Context(), "kvm-b", "GET", api.RoutePeerCheck, nil, nil)) // check --cluster
	require.Error(t, api.CallHello.Send(t.Context(), transport{d.peers}, "kvm-b", api.None{}))
	var b strings.Builder
	require.NoError(t, writeText(&b, d.counters.registry))
	assert.Contains(t, b.String(), `virtlvm_peer_errors_total{host="kvm-b",kind="unreachable"} 3`+"\n")
	assert.Contains(t, b.String(), `virtlvm_peer_call_duration_seconds_count{host="kvm-b"} 3`+"\n")
}

// Any response from a host proves that it is not powered off.
func TestAnswersEndADeclaration(t *testing.T) {
	dir, err := os.MkdirTemp("", "v") // short: a socket's path has 107 bytes at most
	require.NoError(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	l, err := net.Listen("unix", filepath.Join(dir, "peer.sock"))
	require.NoError(t, err)
	srv := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answer := any(api.Version{
			Host: "kvm-b", Peer: "kvm-a", ProtocolMajor: api.ProtocolMajor, ProtocolMinor: api.ProtocolMinor, Features: api.Features(),
		})
		if r.URL.Path != api.RouteVersion {
			w.WriteHeader(http.StatusNotFound)
			answer = api.NewError(api.KindNotFound, "no such route")
		}
		assert.NoError(t, json.NewEncoder(w).Encode(answer))
	})}
	go func() { _ = srv.Serve(server.PeerListener(l)) }()
	t.Cleanup(func() { _ = srv.Close() })

	d := host(t, false, nil)
	d.Config().Peers.Hosts["kvm-b"] = "unix://" + l.Addr().String()
	d.Config().Paths.RunDir = dir
	t.Setenv("VIRTLVM_HOST_NAME", "kvm-a")
	require.NoError(t, d.assemble(journal.New(journal.Options{Path: filepath.Join(dir, "virtlvm.db")}), d.Log))
	t.Cleanup(d.peers.Close)
	require.NoError(t, d.Store.Open(t.Context()))
	t.Cleanup(func() { _ = d.Store.Close() })
	require.NoError(t, d.Store.PutFenced(t.Context(), model.Fenced{Host: "kvm-b", Here: d.BootID, By: "tester", At: 1}))
	d.Engine.Load(t.Context())
	require.Len(t, d.Engine.Fencing.FencedHosts(), 1)
	require.ErrorContains(t, d.Peers.Call(t.Context(), "kvm-b", api.CallHello.Path, struct{}{}, nil), "no such route")
	assert.Empty(t, d.Engine.Fencing.FencedHosts())
	left, err := d.Store.Fenced(t.Context())
	require.NoError(t, err)
	assert.Empty(t, left)
}
