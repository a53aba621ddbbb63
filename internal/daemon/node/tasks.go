package node

import (
	"context"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/task"
	"virtlvm/internal/service/alarms"
	"virtlvm/internal/service/failover"
	"virtlvm/internal/service/monitor"
)

// The tasks that other packages refer to.
const (
	TaskReconcile = "reconcile"
	TaskCommands  = "commands"
	TaskPolicies  = "backup-policies"
)

// Tasks lists the background work of a host, to be started in Background. The daemon adds what needs a kernel or systemd,
// and passes its own sources of alarms.
func (n *Node) Tasks(sources ...monitor.Source) []task.Task {
	interval := n.Config().Reconcile.Interval
	overlays := n.newBackfill()
	all := []task.Task{
		{Name: TaskReconcile, Deadline: task.Slow, Run: func(ctx context.Context) { n.Engine.Run(ctx, interval) }},
		{Name: TaskCommands, Deadline: task.Slow, Run: n.Commands().Run},
		{Name: "lockspaces", Deadline: task.Slow, Run: n.Engine.Lockspaces.StartLockspaces},
		{Name: "host-leases", Deadline: task.Slow, Run: n.Locks.WatchHosts(n.Outages.Leases)},
		{Name: "last-signs", Deadline: task.Slow, Run: n.Outages.RunUrgent},
		{Name: "registry", Deadline: task.Slow, AfterScan: true, Run: func(ctx context.Context) { n.Registry.Run(ctx, interval) }},
		{Name: "settings", Deadline: task.Slow, AfterScan: true, Run: func(ctx context.Context) { n.Settings.Run(ctx, interval) }},
		{Name: "certificates", Deadline: task.Slow, Run: n.keepCertificates},
		{Name: "definition-repair", Deadline: task.Slow, AfterScan: true, Run: n.repairDefinitions},
		{Name: "discard-settings", Deadline: task.Slow, AfterScan: true, Run: n.removeDiscards()},

		{Name: "restarts", Deadline: task.Slow, Run: task.Repeat(n.Supervisor.Pass, n.Registry.Interrupted)},
		{Name: "failover", Deadline: task.Slow, AfterScan: true, Run: task.Repeat(n.Failover.Pass, nil)},
		{Name: "return", Deadline: task.Slow, AfterScan: true, Run: n.Failover.TakeBack},
		{Name: "panics", Deadline: task.Slow, AfterScan: true, Run: task.Every(failover.HangPause, n.Hangs(n.Probes).Pass)},
		{Name: "lun-watch", Deadline: task.Slow, AfterScan: true, Run: task.Repeat(n.WatchLUNs, nil)},
		{Name: "failed-disks", Deadline: task.Slow, AfterScan: true, Run: task.Every(failover.DiskPause, n.FailedDisks().Pass)},

		{Name: TaskPolicies, Deadline: task.Slow, AfterScan: true, Run: func(ctx context.Context) { n.Backups().Run(ctx) }},
		{Name: "backup-space", Deadline: task.Slow, AfterScan: true, Run: task.Delay(time.Minute, task.Repeat(n.measureBackups, nil))},
		{Name: "expiry", Deadline: task.Slow, AfterScan: true, Run: func(ctx context.Context) { n.Expirer().Run(ctx) }},
		{Name: "backfill", Deadline: task.Slow, AfterScan: true, Run: overlays.Run},
		{Name: "scratch-volumes", Deadline: task.Slow, AfterScan: true, Run: n.scratchSweeper().Task()},
		{Name: "dirty-bitmaps", Deadline: task.Slow, AfterScan: true, Run: n.Bitmaps.Run},

		{Name: "notifications", Deadline: 2 * task.Quick, Run: n.Alarms.Run},
		{Name: "alarm-log", Deadline: 2 * task.Quick, AfterScan: true, Run: task.Every(alarms.LedgerPause, n.observeAlarms)},
		{Name: "log", Deadline: task.Slow, Run: n.History.Run},
		{Name: "audit", Deadline: task.Quick, Run: n.Audit.Log.Run},
	}
	return append(all, n.Monitor.Tasks(append(n.GuestMonitor().Sources(), sources...)...)...)
}

// Monitored is monitor.Monitor.Alarms with the overdue tasks.
func (n *Node) Monitored() (all []api.Alarm, complete bool) {
	all, complete = n.Monitor.Alarms()
	return append(all, alarm.Render(n.Host, n.Background.Problems()...)...), complete
}

// observeAlarms shares the reports of the lock managers with the other passes of its tick.
func (n *Node) observeAlarms(ctx context.Context) { n.Alarms.Observed(task.TickView(ctx)) }
