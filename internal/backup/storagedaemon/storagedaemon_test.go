package storagedaemon

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/disk/hostfile"
)

// fakeDaemon ignores SIGTERM, which is the end of the context, and calls onQuit before it answers quit.
func fakeDaemon(t *testing.T, onQuit func(context.Context)) *hostfile.FS {
	return &hostfile.FS{Exec: func(ctx context.Context, argv []string, _, _ io.Writer) int {
		socket := strings.TrimPrefix(argv[len(argv)-3], "socket,id=qmp,path=")
		conn, err := new(net.Dialer).DialContext(ctx, "unix", socket)
		if !assert.NoError(t, err) {
			return 1
		}
		defer func() { _ = conn.Close() }()
		var command struct{ Execute string }
		for in := json.NewDecoder(conn); command.Execute != "quit"; {
			if !assert.NoError(t, in.Decode(&command)) {
				return 1
			}
			if command.Execute == "quit" {
				onQuit(ctx)
			}
			assert.NoError(t, json.NewEncoder(conn).Encode(Args{"return": Args{}}))
		}
		return 0
	}}
}

func TestNoSignalWhileQuitIsUnanswered(t *testing.T) {
	fs := fakeDaemon(t, func(ctx context.Context) {
		time.Sleep(50 * time.Millisecond)
		assert.NoError(t, ctx.Err())
	})
	require.NoError(t, Run(t.Context(), fs, nil, nil, func(*Monitor) {}))
	err := Run(t.Context(), fs, nil, nil, func(m *Monitor) { m.Then(func() error { return io.ErrShortWrite }) })
	require.ErrorIs(t, err, io.ErrShortWrite)
}

func TestQuitFollowsOnlyAMissedSignal(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	began := time.Now()
	fs := fakeDaemon(t, func(context.Context) { assert.GreaterOrEqual(t, time.Since(began), signalGrace) })
	require.ErrorIs(t, Run(ctx, fs, nil, nil, func(*Monitor) { cancel() }), context.Canceled)
}
