package daemon

import (
	"context"
	"time"

	"virtlvm/internal/base/task"
	"virtlvm/internal/cluster/profile"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/service/clocks"
	"virtlvm/internal/service/discards"
	"virtlvm/internal/service/monitor"
)

// tasks completes the node's list with the work that only a real host has.
func (d *Daemon) tasks() []task.Task {
	snapshots := &discards.Snapshots{Host: d.Discards(), Edit: d.virt.EditSnapshots}
	guestClocks := &clocks.Setter{Agents: d.virt, HasAgent: d.hasAgent, Now: time.Now}
	own := []task.Task{
		{Name: "status-files", Deadline: task.Quick, Run: d.watchGuests},
		{Name: "block-jobs", Deadline: task.Quick, Run: d.followSwitches},
		{Name: "devices", Deadline: task.Slow, Run: d.watchDevices},
		{Name: "disks", Deadline: task.Quick, Run: d.watchDisks},
		{Name: "routes", Deadline: task.Quick, Run: d.watchNetwork},
		{Name: "libvirt-events", Deadline: task.Quick, Run: d.watchLibvirt},
		{Name: "resumes", Deadline: task.Quick, Run: d.watchResumes(guestClocks)},
		{Name: "guest-clocks", Deadline: task.Slow, Run: task.Every(clocks.Pause, guestClocks.Pass)},
		{Name: "stamps", Deadline: task.Slow, Run: func(ctx context.Context) { d.Memory.Run(ctx, d.virt.Stamp) }},
		{Name: "deadlocked-starts", Deadline: task.Quick, Run: task.Every(5*time.Second, d.breakDeadlocks())},
		{Name: "pools", Deadline: task.Slow, Run: d.watchPools},
		// A hook spools its event at runtime if it times out on a slow daemon.
		{Name: "spool", Deadline: task.Slow, Run: task.Every(5*time.Second, d.drainSpool)},

		{Name: "luns", Deadline: task.Slow, AfterScan: true, Run: d.followLUNs()},
		{Name: "pvmove", Deadline: task.Slow, AfterScan: true, Run: task.Repeat(d.findManualMoves, nil)},
		{Name: "capacity", Deadline: task.Slow, AfterScan: true, Run: task.Repeat(d.surveySpace(), nil)},
		{Name: "lvm-archive", Deadline: task.Slow, Run: task.Delay(2*time.Minute, task.Repeat(d.pruneArchives, nil))},
		{Name: "disk-reserve", Deadline: task.Quick, Run: task.Repeat(d.Reserve.Pass, d.Reserve.Opened)},
		{Name: "jobs", Deadline: task.Slow, Run: task.Repeat(d.sweepJobs, nil)},

		{Name: "peers", Deadline: task.Slow, Run: d.connectPeers},
		{Name: "profiles", Deadline: task.Slow, AfterScan: true, Run: task.Every(profile.Pause, d.Profiles.Pass)},
		{Name: "needs", Deadline: task.Slow, AfterScan: true, Run: task.Repeat(d.Needs.Pass, d.Needs.Wake)},
		{Name: "snapshot-discards", Deadline: task.Slow, AfterScan: true, Run: task.Every(discards.Pause, snapshots.Pass)},
		{Name: "watchdog-timeouts", Deadline: task.Slow, Run: task.Repeat(d.Timeouts.Pass, nil)},
		{Name: "boot-window", Deadline: task.Quick, Run: task.Delay(inventory.BootWindow-uptime(), d.endBootWindow)},
		{Name: "textfile", Deadline: task.Quick, Run: task.Repeat(d.updateTextfile(), nil)},
		{Name: "keep-alive", Deadline: task.Quick, Run: d.watchdog},
	}
	needs := monitor.Source{Name: "needs", Pause: monitor.Often, Find: d.Needs.Problems}
	return append(d.Tasks(d.checkSource(), needs), own...)
}
