package pace

import (
	"bytes"
	"slices"
	"strings"

	"virtlvm/internal/libvirt/rpc"
	"virtlvm/internal/libvirt/running"
)

// disk identifies a worker. Without a target, it stands for all disks of a guest that a migration may have left limited.
type disk struct {
	uuid, guest, target string
	mirrored            bool
	device              string // QEMU's name, if a migration copies the disk
}

// disksOf returns the disks that need a worker, and whether the job of each is ready.
func disksOf(g running.Guest) map[disk]bool {
	if g.Alive == running.Gone {
		return nil
	}
	all := map[disk]bool{}
	if !g.BlockJobs && g.Job.Async != running.JobOut && g.MonitorUsed() {
		all[disk{uuid: g.UUID, guest: g.Name}] = false
	}
	if !g.BlockJobs && !bytes.Contains(g.XML, []byte(rpc.WriteLimitGroup)) {
		return all
	}
	s, _ := g.Details() //nolint:errcheck // the engine reports an unreadable status file
	for _, found := range s.Disks {
		d := disk{uuid: g.UUID, guest: g.Name, target: found.Target.Dev, mirrored: found.Mirror != nil}
		if slices.Contains(s.Migrating, running.MigratingDisk{Target: d.target, Migrating: "yes"}) {
			d.mirrored, d.device = true, found.Device.Name
		}
		if d.mirrored || strings.HasPrefix(found.Group, rpc.WriteLimitGroup) {
			all[d] = slices.ContainsFunc(s.Jobs, func(j running.BlockJob) bool { return j.Disk.Target == d.target && j.State == "ready" })
		}
	}
	return all
}
