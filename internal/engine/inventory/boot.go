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

// BootWindow is how long after boot a lockspace that is not started is started by us: the
// distribution's own unit is known to fail then and not to try again. Later a stopped
// lockspace is somebody's will.
const BootWindow = 10 * time.Minute

// autostartWindow is how long after a boot libvirt may still be starting the guests that start with the host.
const autostartWindow = 4 * time.Minute

// deadline is until when the start of a guest waits for what the boot has not brought yet:
// Settings.BootWait in all, which the hook waits in addition to its deadline.
func (bt *Boot) deadline(ctx context.Context) time.Time {
	deadline, _ := bt.wait(ctx)
	return deadline
}

// IsAutostart: the start came while libvirt may have made it by itself, which it does only once. Whoever types
// a start later is told at once what is wrong.
func (bt *Boot) IsAutostart(ctx context.Context) bool {
	_, autostart := bt.wait(ctx)
	return autostart
}

func (bt *Boot) wait(ctx context.Context) (deadline time.Time, autostart bool) {
	return executor.CauseOf(ctx).BootWait(bt.Now().Add(bt.Settings().BootWait), bt.Uptime() < autostartWindow)
}

// RetryAutostart waits a moment for such a start, until the deadline of that: another host that boots as well, or the
// network, may be there then.
func (bt *Boot) RetryAutostart(ctx context.Context) bool {
	return bt.IsAutostart(ctx) && bt.Retry(ctx, bt.deadline(ctx), time.Second)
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
	return nil // acquire looks again and says what is wrong
}
