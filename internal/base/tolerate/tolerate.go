// Package tolerate reports the errors after which an operation goes on. An error whose value decides a change, or is
// stored, is returned instead.
package tolerate

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"sync"
	"time"

	"virtlvm/internal/api"
)

// quietPeriod keeps a loop from flooding the log with one error.
const quietPeriod = 10 * time.Minute

type logKey struct{}

type quietLog struct {
	log    *slog.Logger
	mu     sync.Mutex
	logged map[string]time.Time
}

// WithLog returns a context whose tolerated errors are written to log.
func WithLog(ctx context.Context, log *slog.Logger) context.Context {
	return context.WithValue(ctx, logKey{}, &quietLog{log: log, logged: map[string]time.Time{}})
}

// Failed reports whether err leaves a question open. That an object is missing or unmanaged is an answer.
func Failed(err error) bool {
	if err == nil {
		return false
	}
	kind := api.KindOf(err)
	return kind != api.KindNotFound && kind != api.KindOutOfScope
}

// Log logs "cannot ACTION" if the action has Failed. Use it where the action is repeated, or only affects what is shown.
func Log(ctx context.Context, action string, err error) {
	if !Failed(err) || errors.Is(err, context.Canceled) {
		return
	}
	if q, ok := ctx.Value(logKey{}).(*quietLog); ok && q.isNew(action+": "+err.Error()) {
		q.log.Warn("cannot "+action, "err", err)
	}
}

// Warn is Log, and also adds a warning to the context's command. Use it where the command does or checks less than usual.
func Warn(ctx context.Context, action string, err error) {
	if Failed(err) {
		api.Warn(ctx, api.WarnOther, "", "cannot %s: %v", action, err)
		Log(ctx, action, err)
	}
}

func (q *quietLog) isNew(message string) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	maps.DeleteFunc(q.logged, func(_ string, at time.Time) bool { return time.Since(at) >= quietPeriod })
	if _, known := q.logged[message]; known {
		return false
	}
	q.logged[message] = time.Now()
	return true
}
