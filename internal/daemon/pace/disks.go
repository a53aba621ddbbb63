package pace

import (
	"bytes"
	"encoding/xml"
	"slices"
	"strings"

	"libvirt.org/go/libvirtxml"

	"virtlvm/internal/engine/handoff"
	"virtlvm/internal/libvirt/rpc"
	"virtlvm/internal/libvirt/running"
)

// disk identifies a worker. Without a target, it stands for all disks of a guest that a migration may have left limited.
type disk struct {
	uuid, guest, target string
	mirrored            bool
	device              string // QEMU's name, if a migration copies the disk
}

// status is a part of libvirt's status file.
type status struct {
	Migration []migrationDisk `xml:"job>disk"`
	Jobs      []blockJob      `xml:"blockjobs>blockjob"`
	Disks     []struct {
		Target libvirtxml.DomainDiskTarget `xml:"target"`
		Mirror *struct{}                   `xml:"mirror"`
		Group  string                      `xml:"iotune>group_name"`
		Device struct {
			Name string `xml:"name,attr"`
		} `xml:"privateData>qom"`
	} `xml:"domain>devices>disk"`
}

type migrationDisk struct {
	Target    string `xml:"dev,attr"`
	Migrating string `xml:"migrating,attr"`
}

type blockJob struct {
	State string `xml:"state,attr"`
	Disk  struct {
		Target string `xml:"dst,attr"`
	} `xml:"disk"`
}

// disksOf returns the disks that need a worker, and whether the job of each is ready.
func disksOf(g running.Guest) map[disk]bool {
	if g.Alive == running.Gone {
		return nil
	}
	all := map[disk]bool{}
	if !g.BlockJobs && g.Job.Async != handoff.JobOut && bytes.Contains(g.XML, []byte("<taint flag='custom-monitor'/>")) {
		all[disk{uuid: g.UUID, guest: g.Name}] = false
	}
	if !g.BlockJobs && !bytes.Contains(g.XML, []byte(rpc.WriteLimitGroup)) {
		return all
	}
	var s status
	_ = xml.Unmarshal(g.XML, &s) // the engine reports an unreadable status file
	for _, found := range s.Disks {
		d := disk{uuid: g.UUID, guest: g.Name, target: found.Target.Dev, mirrored: found.Mirror != nil}
		if slices.Contains(s.Migration, migrationDisk{d.target, "yes"}) {
			d.mirrored, d.device = true, found.Device.Name
		}
		if d.mirrored || strings.HasPrefix(found.Group, rpc.WriteLimitGroup) {
			all[d] = slices.ContainsFunc(s.Jobs, func(j blockJob) bool { return j.Disk.Target == d.target && j.State == "ready" })
		}
	}
	return all
}
