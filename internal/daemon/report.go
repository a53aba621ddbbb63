package daemon

import (
	"context"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/diagnostics"
	"virtlvm/internal/daemon/server"
)

// reportPart answers api.RouteReport and api.CallReport.
func (d *Daemon) reportPart(ctx context.Context, q api.ReportRequest) (api.ReportPart, error) {
	if q.Host == "" || q.Host == d.host || server.FromPeer(ctx) {
		paths := d.config.Load().Paths
		return diagnostics.Host{Runner: d.exec, Config: d.configPath, RunDir: paths.RunDir, Definitions: paths.Definitions, Running: paths.LibvirtRun}.Part(ctx, q.File)
	}
	ctx, cancel := context.WithTimeout(ctx, diagnostics.Timeout+time.Minute)
	defer cancel()
	return api.CallReport.Do(ctx, caller{d}, q.Host, q)
}
