package hook

import (
	"errors"
	"os"
	"sync/atomic"
	"time"
)

// Reasons for aborting a call.
var (
	errLate     = errors.New("timed out waiting for a response")
	errBusy     = errors.New("virtlvmd is busy")
	errToldToGo = errors.New("the hook was terminated before virtlvmd responded")
)

// cut aborts a blocked call. It emits the outcome for a missing response and exits the process without
// waiting for the blocked operation.
func (r *run) cut(why error) {
	if !r.ended.CompareAndSwap(false, true) {
		return // the call has just finished
	}
	r.env.Exit(r.failed(why).emit(r.env, r.held))
}

// cutAt aborts the call at t.
func (r *run) cutAt(t time.Time) {
	r.after(time.Until(t), func() { r.cut(errLate) })
}

// setDeadline reads the settings and starts the deadline.
func (r *run) setDeadline() {
	r.began = time.Now()
	r.patience, r.maxWait = timeouts(r.env.Paths.Settings)
	r.deadline = r.began.Add(r.patience)
	r.watchdog.reset(time.Until(r.deadline))
}

// awaitVerdict cuts the call when virtlvmd has been silent for the deadline, or at maxWait.
// Whether a responsive daemon makes progress is for the daemon to decide.
func (r *run) awaitVerdict() supervision {
	reserve := min(r.patience/10, time.Second) // for printing the refusal
	var heard atomic.Pointer[time.Time]
	timer := time.AfterFunc(time.Until(r.deadline)-reserve, func() {
		why := errLate
		if last := heard.Load(); last != nil && time.Since(*last) < r.patience/2 {
			why = errBusy
		}
		r.cut(why)
	})
	r.timers = append(r.timers, timer)
	return supervision{timeout: r.patience - reserve, heartbeat: func() {
		heard.Store(new(time.Now()))
		left := min(r.patience, r.maxWait-time.Since(r.began))
		r.watchdog.reset(left)
		timer.Reset(left - reserve)
	}}
}

// heed aborts the call on a termination signal.
func (r *run) heed() {
	signals := make(chan os.Signal, 1)
	r.env.Signals(signals)
	go func() {
		<-signals
		r.cut(errToldToGo)
	}()
}

func (r *run) after(d time.Duration, do func()) {
	r.timers = append(r.timers, time.AfterFunc(d, do))
}

// stop cancels the call's timers.
func (r *run) stop() {
	for _, t := range r.timers {
		t.Stop()
	}
}

// before returns the deadline minus a margin: the remaining time divided by part, up to limit.
func (r *run) before(part int, limit time.Duration) time.Time {
	return r.deadline.Add(-min(time.Until(r.deadline)/time.Duration(part), limit))
}

func earlier(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}
