package hook

import (
	"bufio"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
)

func TestHeartbeatsExtendTheDeadline(t *testing.T) {
	for name, tt := range map[string]struct {
		heartbeats, seconds int
		want                string
		breakGlass          bool
	}{
		"silent":               {0, 59, "did not respond within 1m0s", true},
		"freezes":              {100, 159, "did not respond within 1m0s", true},
		"freezes near the end": {560, 599, "did not respond within 1m0s", true},
		"busy":                 {598, 599, "is busy: the request was still waiting after hook.max_wait (10m0s)", false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, began, exit := newBench(t), time.Now(), make(chan int, 1)
				b.env.Exit = func(code int) { exit <- code }
				r := &run{env: b.env, call: api.HookCall{Guest: "vm1", Op: "prepare"}, whole: true}
				r.watchdog = newWatchdog(func(int) { t.Error("the watchdog expired") }, exitRefuse)
				defer r.watchdog.stop()
				r.fail = r.unanswered
				r.setDeadline()
				wait := r.awaitVerdict()
				for range tt.heartbeats {
					time.Sleep(time.Second)
					wait.heartbeat()
				}
				assert.Equal(t, exitRefuse, <-exit)
				assert.Equal(t, time.Duration(tt.seconds)*time.Second, time.Since(began))
				assert.Contains(t, b.line(), tt.want)
				assert.Equal(t, tt.breakGlass, strings.Contains(b.line(), "BREAK GLASS"))
			})
		})
	}
}

func TestHeartbeatsPrecedeTheAnswer(t *testing.T) {
	beats := 0
	wire := strings.Repeat("HTTP/1.0 102 Processing\r\n\r\n", 3) + "HTTP/1.0 200 OK\r\n\r\nbody"
	status, body, err := readFinalAnswer(bufio.NewReader(strings.NewReader(wire)), func() { beats++ })
	require.NoError(t, err)
	assert.Equal(t, []any{3, 200, "body"}, []any{beats, status, string(body)})
}

func TestOnlyRefusableCallsRequestHeartbeats(t *testing.T) {
	for _, op := range append(verdicting, others...) {
		b := newBench(t)
		b.serve(func(w http.ResponseWriter, r *http.Request) {
			assert.Equal(t, api.Verdicting(op), r.Header.Get(api.HeaderHookTimeout) != "", op)
			w.WriteHeader(http.StatusProcessing)
			_, _ = io.WriteString(w, `{"allow":true}`)
		})
		assert.Equal(t, exitAllow, b.run("vm1", op, "begin", "-"), op)
		assert.Empty(t, b.spooled(), op)
	}
}
