package hook

import (
	"bytes"
	"encoding/json"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"virtlvm/internal/api"
)

// maxDeadline caps the configured timeouts.
const maxDeadline = time.Hour

// watchdog exits the process at the deadline, even if it is blocked on a full pipe or a hung disk. The
// orderly timeouts fire slightly earlier.
type watchdog struct {
	exit  func(code int)
	code  atomic.Int64
	mu    sync.Mutex
	timer *time.Timer
}

// newWatchdog starts with the default deadline, to be set once the real one is known.
func newWatchdog(exit func(int), code int) *watchdog {
	w := &watchdog{exit: exit}
	w.onExpiry(code)
	w.timer = time.AfterFunc(api.DefaultHookDeadlineSeconds*time.Second, func() { w.exit(w.expiry()) })
	return w
}

// onExpiry sets the exit code for when the deadline passes.
func (w *watchdog) onExpiry(code int) { w.code.Store(int64(code)) }

func (w *watchdog) expiry() int { return int(w.code.Load()) }

func (w *watchdog) reset(d time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.timer.Reset(d)
}

func (w *watchdog) stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.timer.Stop()
}

// timeouts reads api.HookSettings, using the defaults for whatever is missing or invalid.
func timeouts(path string) (deadline, maxWait time.Duration) {
	var s api.HookSettings
	if data, err := readFile(path); err != nil || json.Unmarshal(bytes.TrimPrefix(data, []byte("\uFEFF")), &s) != nil {
		s = api.HookSettings{}
	}
	duration := func(seconds, otherwise int) time.Duration {
		if seconds <= 0 {
			seconds = otherwise
		}
		return time.Duration(min(seconds, int(maxDeadline/time.Second))) * time.Second
	}
	deadline = duration(s.DeadlineSeconds, api.DefaultHookDeadlineSeconds)
	return deadline, max(deadline, duration(s.MaxWaitSeconds, api.DefaultHookMaxWaitSeconds))
}

// breakGlass reports whether break-glass mode is enabled. On any error it is treated as disabled.
func breakGlass(path string) bool {
	var st syscall.Stat_t
	return syscall.Lstat(path, &st) == nil
}
