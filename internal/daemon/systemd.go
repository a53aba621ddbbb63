package daemon

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"time"

	sd "github.com/coreos/go-systemd/v22/daemon"

	"virtlvm/internal/api"
	"virtlvm/internal/base/atomicfile"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/run"
	"virtlvm/internal/base/task"
)

// notify sends a state to systemd (sd_notify(3)). Without systemd it does nothing.
func (d *Daemon) notify(state string) {
	if _, err := sd.SdNotify(false, state); err != nil {
		d.Log.Warn("cannot notify systemd", "state", state, "err", err)
	}
}

// reloading returns the timestamped state that Type=notify-reload requires.
func reloading() string {
	return fmt.Sprintf("%s\nMONOTONIC_USEC=%d", sd.SdNotifyReloading, monotonic().Microseconds())
}

// watchdog sends keep-alives to systemd. Each first acquires the engine's mutex, to detect deadlocks.
func (d *Daemon) watchdog(ctx context.Context) {
	interval, err := sd.SdWatchdogEnabled(false)
	if err != nil || interval <= 0 {
		return
	}
	ticks := time.NewTicker(interval / 3)
	defer ticks.Stop()
	for {
		select {
		case <-ticks.C:
			task.Do(ctx, d.Engine.Holds.Pulse)
			d.notify(sd.SdNotifyWatchdog)
		case <-ctx.Done():
			return
		}
	}
}

// hostGoesDown reports whether the whole host is shutting down (is-system-running in systemctl(1));
// false if unknown. It has its own timeout, so that slow storage earlier in the stop cannot prevent a
// clean shutdown.
func (d *Daemon) hostGoesDown() bool {
	//nolint:errcheck // systemctl exits with a nonzero code during shutdown
	res, _ := d.exec.Run(context.Background(), run.Cmd{Name: "systemctl", Args: []string{"is-system-running"}, Timeout: 5 * time.Second})
	return strings.TrimSpace(string(res.Stdout)) == "stopping"
}

// endBootWindow ends the extension of the hook's deadline that lets autostart guests wait for their storage.
func (d *Daemon) endBootWindow(ctx context.Context) {
	defer task.Begin(ctx)()
	d.booted.Store(true)
	if err := d.writeHookSettings(); err != nil {
		d.Log.Error("cannot write the hook settings", "err", err)
	}
}

// writeHookSettings writes the settings that the hook needs even if the daemon is unavailable.
func (d *Daemon) writeHookSettings() error {
	cfg := d.Config()
	deadline := cfg.Hook.Deadline
	if !d.booted.Load() {
		deadline += cfg.Boot.Wait
	}
	data, err := json.Marshal(api.HookSettings{DeadlineSeconds: int(deadline.Seconds()), MaxWaitSeconds: int(cfg.Hook.MaxWait.Seconds())})
	if err != nil {
		return err
	}
	return atomicfile.Write(model.FileHookSettings.Path(cfg.Paths.RunDir), data, 0o644) // the hook may run confined
}

// newLogger writes to stderr; under systemd that is the journal, which adds the time.
func newLogger(level *slog.LevelVar) *slog.Logger {
	opts := &slog.HandlerOptions{Level: level}
	if os.Getenv("JOURNAL_STREAM") != "" {
		opts.ReplaceAttr = func(groups []string, a slog.Attr) slog.Attr {
			if len(groups) == 0 && a.Key == slog.TimeKey {
				return slog.Attr{}
			}
			return a
		}
	}
	return slog.New(slog.NewTextHandler(os.Stderr, opts))
}
