package inventory

import (
	"context"
	"time"

	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
)

// Boot lets guest starts wait for storage and peers while the host boots.
type Boot struct {
	*env.Env
	Observer *Observer
}

// BootWindow is how long after boot a start waits for its storage and lockspace.
const BootWindow = 10 * time.Minute

// autostartWindow is how long after boot libvirt may still be autostarting guests.
const autostartWindow = 4 * time.Minute

// deadline returns the end of a start's total Settings.BootWait, which the hook adds to its own deadline.
func (bt *Boot) deadline(ctx context.Context) time.Time {
	deadline, _ := bt.wait(ctx)
	return deadline
}

// isAutostart reports whether a start may be an autostart, which libvirt does not retry. Later starts fail immediately.
func (bt *Boot) isAutostart(ctx context.Context) bool {
	_, autostart := bt.wait(ctx)
	return autostart
}

func (bt *Boot) wait(ctx context.Context) (deadline time.Time, autostart bool) {
	return executor.CauseOf(ctx).BootWait(bt.Now().Add(bt.Settings().BootWait), bt.Uptime() < autostartWindow)
}

// RetryAutostart waits briefly and returns true if an autostart should retry, because the network or a peer may still
// be coming up.
func (bt *Boot) RetryAutostart(ctx context.Context) bool {
	return bt.isAutostart(ctx) && bt.Retry(ctx, bt.deadline(ctx), time.Second)
}

// awaitLockspace waits for a VG's lockspace while this host boots.
func (bt *Boot) awaitLockspace(ctx context.Context, vg string) error {
	deadline := bt.deadline(ctx)
	for bt.Uptime() < BootWindow && bt.Now().Before(deadline) {
		now, err := bt.Observer.Observe(ctx)
		if err != nil {
			return err
		}
		if now.Started(vg) {
			return nil
		}
		select {
		case <-bt.After(time.Second):
		case <-ctx.Done():
			return now.Usable(vg)
		}
	}
	return nil // the acquisition reports the problem
}
