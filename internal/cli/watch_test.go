package cli

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
)

var noon = time.Date(2026, 1, 2, 12, 0, 0, 0, time.UTC)

func TestProgress(t *testing.T) {
	for _, tt := range []struct {
		p    *api.Progress
		want string
	}{
		{nil, ""},
		{&api.Progress{}, ""},
		{&api.Progress{Done: 5 << 20, At: noon, Moved: noon}, "5.00 MiB"},
		{&api.Progress{Done: 42, Total: 100, Speed: 1 << 20, Left: 80, Phase: "copying", At: noon, Moved: noon}, "42% of 100 B, copying, 1.00 MiB/s, 1m20s left"},
		{&api.Progress{Done: 42, Total: 100, Speed: 7, At: noon, Moved: noon.Add(-10 * time.Minute)}, "42% of 100 B, stalled for 10m"},
		{&api.Progress{Done: 42, Total: 100, Speed: 7, At: noon.Add(-time.Hour), Moved: noon.Add(-time.Hour)}, "42% of 100 B, 7 B/s, seen 1h ago"},
		{&api.Progress{Done: 200, Total: 100}, "100% of 100 B"},
		{&api.Progress{Done: -5, Total: 1 << 62}, "0% of 4.00 EiB"},
	} {
		assert.Equal(t, tt.want, progress(tt.p, noon))
	}
}

func TestBar(t *testing.T) {
	c := api.Command{ID: 7, State: "PROCESSING_IN_BACKEND", Progress: &api.Progress{Done: 42, Total: 100, At: noon, Moved: noon}}
	assert.Equal(t, "command 7  [##########...............]  42% of 100 B", bar(c, noon, 79))
	assert.Equal(t, "command 7  [######", bar(c, noon, 18))
	c.Progress.Done = 1000
	assert.Contains(t, bar(c, noon, 79), "[#########################]  100% of")
	c.Progress = nil
	assert.Equal(t, "command 7  working", bar(c, noon, 79))
	for want, other := range map[string]api.Command{
		"working on kvm-b":                          {State: "CREATED", PeerState: "PROCESSING_IN_BACKEND", Executor: "kvm-b"},
		"waiting for kvm-b to accept the command":   {State: "CREATED", Executor: "kvm-b"},
		"waiting for kvm-b to determine the result": {State: "CREATED", PeerState: "RECONCILE_RETRY", Executor: "kvm-b"},
		"determining the result: kvm-b is dead":     {State: "RECONCILE_RETRY", Why: "kvm-b is dead"},
		"waiting for lvchange on vg/a":              {State: "PROCESSING", Progress: &api.Progress{Phase: "waiting for lvchange on vg/a"}},
		"cancelling":                                {State: "PROCESSING_IN_BACKEND", Cancelled: "by root"},
	} {
		assert.Equal(t, "command 0  "+want, bar(other, noon, 79))
	}
	c.Progress = &api.Progress{Done: 1, Total: 2, Phase: "\x1b[2J"}
	assert.NotContains(t, bar(c, noon, 79), "\x1b")
}

// watching serves the commands in order and repeats the last one. For nil, it drops the connection.
func watching(t *testing.T, answers ...*api.Command) (socket string, asked *atomic.Int64) {
	t.Helper()
	socket, asked = filepath.Join(t.TempDir(), "s"), &atomic.Int64{}
	l, err := net.Listen("unix", socket)
	require.NoError(t, err)
	srv := &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == api.RouteVersion {
			assert.NoError(t, json.NewEncoder(w).Encode(api.Version{Features: api.Features()}))
			return
		}
		n := int(asked.Add(1)) - 1
		c := answers[min(n, len(answers)-1)]
		if c == nil {
			conn, _, err := http.NewResponseController(w).Hijack()
			if assert.NoError(t, err) {
				_ = conn.Close()
			}
			return
		}
		assert.NoError(t, json.NewEncoder(w).Encode(c))
	})}
	go func() { _ = srv.Serve(l) }()
	t.Cleanup(func() { _ = srv.Close() })
	return socket, asked
}

func watchOf(t *testing.T, socket string, width int, args ...string) string {
	t.Helper()
	var out bytes.Buffer
	p := &program{out: bufio.NewWriter(&out), width: width, pause: time.Millisecond}
	require.Zero(t, p.main(t.Context(), append([]string{"--socket", socket, "command", "watch", "7"}, args...), &out), out.String())
	return out.String()
}

func at(state string, done int64) *api.Command {
	return &api.Command{ID: 7, State: state, Side: "local", Progress: &api.Progress{Done: done, Total: 100, At: time.Now(), Moved: time.Now()}}
}

func over() *api.Command {
	return &api.Command{ID: 7, State: "COMPLETED", Side: "local", Finished: noon, Outcome: "copied"}
}

func TestWatchPrintsLines(t *testing.T) {
	socket, _ := watching(t, at("STARTED", 0), at("PROCESSING_IN_BACKEND", 1), at("PROCESSING_IN_BACKEND", 2), at("PROCESSING_IN_BACKEND", 11), nil, nil, at("PROCESSING_IN_BACKEND", 12), over())
	out := watchOf(t, socket, 0)
	lines := strings.Split(strings.TrimSpace(out), "\n")
	require.Len(t, lines, 4, out)
	assert.Contains(t, lines[0], "command 7  STARTED  0% of 100 B")
	assert.Contains(t, lines[1], "command 7  PROCESSING_IN_BACKEND  1% of 100 B")
	assert.Contains(t, lines[2], "11%", "a line for each tenth")
	assert.Equal(t, "copied (command 7)", lines[3])
}

func TestWatchDrawsABar(t *testing.T) {
	socket, _ := watching(t, at("PROCESSING_IN_BACKEND", 10), at("PROCESSING_IN_BACKEND", 20), over())
	out := watchOf(t, socket, 80)
	assert.Equal(t, "command 7  [##.......................]  10% of 100 B\r\x1b[Kcommand 7  [#####....................]  20% of 100 B\r\x1b[Kcopied (command 7)\n", out)
}

func TestWatchPrintsJSON(t *testing.T) {
	socket, _ := watching(t, at("STARTED", 0), at("STARTED", 0), at("STARTED", 1), over())
	out := watchOf(t, socket, 80, "--json")
	lines := strings.Split(strings.TrimSpace(out), "\n")
	require.Len(t, lines, 3)
	var c api.Command
	require.NoError(t, json.Unmarshal([]byte(lines[2]), &c))
	assert.Equal(t, "copied", c.Outcome)
}

func TestWatchIsLeft(t *testing.T) {
	socket, asked := watching(t, at("PROCESSING_IN_BACKEND", 10))
	var out bytes.Buffer
	done := make(chan int, 1)
	ctx, leave := context.WithCancel(t.Context())
	p := &program{out: bufio.NewWriter(&out), pause: time.Millisecond}
	go func() {
		done <- p.main(ctx, []string{"--socket", socket, "command", "watch", "7"}, &out)
	}()
	require.Eventually(t, func() bool { return asked.Load() > 2 }, 10*time.Second, time.Millisecond)
	leave()
	assert.Equal(t, api.ExitUnknown, <-done)
	assert.Contains(t, out.String(), "command 7 continues in the background; follow it with `virtlvm command watch 7`")
	// Command IDs are specific to a host.
	require.ErrorContains(t, leftRunning(7, "kvm-b"), "`virtlvm command watch 7 --host kvm-b`")
}
