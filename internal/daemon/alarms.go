package daemon

import (
	"context"
	"path/filepath"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/daemon/alarms"
	"virtlvm/internal/daemon/notify"
)

func (d *Daemon) newAlarms() *alarms.Service {
	local := &alarms.Local{
		Engine: d.engine, Sanlock: d.parts.leases.Daemon, Peers: caller{d}.Names,
		Status: func(ctx context.Context) api.Status {
			return d.server.CompleteStatus(ctx, d.engine.Reporter.StatusWithoutEvents(ctx))
		},
	}
	return alarms.New(alarms.Options{
		Host: d.host, Path: filepath.Join(d.config.Load().Paths.StateDir, "alarms.json"),
		Observe: local.Observe, Removed: d.engine.Scope.Removed, Peers: caller{d}, Send: notify.Sender{}.Send, Now: time.Now, Log: d.log,
	})
}
