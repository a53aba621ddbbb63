package api

import "context"

// HeaderHookTimeout is a request header of RouteHook: how many milliseconds the call may wait
// without progress. The daemon refuses the call when that time expires, and until its verdict
// sends "102 Processing" responses as heartbeats. Without the header it does neither.
const HeaderHookTimeout = "Virtlvm-Timeout-Millis"

// BusyAdvice ends the refusal of a hook call that a responsive daemon could not decide in time.
const BusyAdvice = "see 'virtlvm status' and 'virtlvm hooks' for the pending operations, then try again"

type progressKey struct{}

// WithProgress returns a context for ReportProgress and the channel that receives the reports.
// Reports that have not been received yet are merged into one.
func WithProgress(ctx context.Context) (context.Context, <-chan struct{}) {
	reports := make(chan struct{}, 1)
	return context.WithValue(ctx, progressKey{}, reports), reports
}

// ReportProgress restarts the timeout of the hook call that ctx belongs to. It never blocks, is
// safe on any goroutine, and does nothing on other contexts or after the call has ended.
func ReportProgress(ctx context.Context) {
	reports, _ := ctx.Value(progressKey{}).(chan struct{})
	select {
	case reports <- struct{}{}:
	default:
	}
}
