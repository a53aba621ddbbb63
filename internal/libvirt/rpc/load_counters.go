package rpc

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/digitalocean/go-libvirt"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
)

// busyPause lets another query of the same guest end, such as that for the allocation of its thin volumes.
const busyPause = 20 * time.Millisecond

// Why a guest has no disk counters.
const (
	problemBusy = "its disks cannot be read while libvirt waits for another operation on it"
	problemPull = "its disks cannot be read during a block pull"
)

// meteredGuest is a running guest in a sample.
type meteredGuest struct {
	running.Guest
	domain.Metering
	waits running.Waits
}

// processCounters returns what the kernel knows of a guest's QEMU. That needs neither libvirt nor a QEMU that answers.
// What cannot be read stays absent, because the guest may just have ended.
func (g meteredGuest) processCounters(from *running.Observer) api.LoadCounters {
	c := api.LoadCounters{
		Epoch: strconv.Itoa(g.ID), Name: g.Name, Tags: g.Tags, Time: time.Now(), CPUs: len(g.Threads), Limits: map[string]api.LimitCounter{},
	}
	if ran, err := from.ProcessorTime(g.PID); err == nil {
		c.CPU = new(ran.Milliseconds())
		addLimit(&c, api.LimitedCPU, "all", g.GuestQuota, *c.CPU)
	}
	if resident, err := from.Resident(g.PID); err == nil {
		c.Memory = &resident
	}

	threads := slices.Compact(slices.Sorted(slices.Values(g.Threads)))
	var sum time.Duration
	for _, thread := range threads {
		ran, waited, err := from.Scheduled(g.PID, thread)
		if err != nil {
			return c
		}
		sum += waited
		addLimit(&c, api.LimitedCPU, "thread "+strconv.Itoa(thread), g.ThreadQuota, ran.Milliseconds())
	}
	if len(threads) > 0 {
		c.CPUWait = new(sum.Milliseconds())
	}
	return c
}

// guestCounters reads all counters of one guest. runs is false if it has been stopped or paused since its status file was read.
func (v *Virt) guestCounters(l *libvirt.Libvirt, from *running.Observer, g meteredGuest) (_ api.LoadCounters, runs bool) {
	c, runs := v.libvirtCounters(l, from, g)
	if c.Problem == problemBusy {
		time.Sleep(busyPause)
		c, runs = v.libvirtCounters(l, from, g)
	}
	for _, budget := range g.Budgets {
		addDiskLimits(&c, budget)
	}
	for _, i := range g.Interfaces {
		if traffic, known := c.Interfaces[i.MAC]; known {
			addLimit(&c, api.LimitedNetwork, i.MAC+" in", i.In, traffic.In)
			addLimit(&c, api.LimitedNetwork, i.MAC+" out", i.Out, traffic.Out)
		}
	}
	return c, runs
}

// libvirtCounters makes one query. It omits the block statistics of a guest with a block pull.
func (v *Virt) libvirtCounters(l *libvirt.Libvirt, from *running.Observer, g meteredGuest) (_ api.LoadCounters, runs bool) {
	records, isPulling, err := v.deviceStats(l, g.Guest)
	c := g.processCounters(from) // only now, so that all counters are of the same time
	if err != nil && !libvirt.IsNotFound(err) {
		c.Problem = explain("query its load", err).Error()
		return c, true
	}
	if len(records) == 0 {
		return api.LoadCounters{}, false
	}

	c.Epoch = strconv.Itoa(int(records[0].Dom.ID))
	n, text := parameters(records[0].Params)
	c.Disk, c.Disks = diskCounters(n, text)
	c.Network, c.Interfaces = interfaceCounters(n, text, g.Interfaces)
	switch {
	case isPulling:
		c.Problem = problemPull
	case c.Disk == nil && g.HasDisks:
		c.Problem = problemBusy
	}
	return c, true
}

func (v *Virt) deviceStats(l *libvirt.Libvirt, g running.Guest) (_ []libvirt.DomainStatsRecord, isPulling bool, _ error) {
	id, err := parseUUID(queryLoad, g.UUID)
	if err != nil {
		return nil, false, err
	}
	dom := libvirt.Domain{Name: g.Name, UUID: id, ID: int32(g.ID)} //nolint:gosec // it comes from libvirt
	groups := libvirt.DomainStatsInterface
	isPulling = v.pulling(dom) != nil
	if !isPulling {
		groups |= libvirt.DomainStatsBlock
	}
	records, err := l.ConnectGetAllDomainStats([]libvirt.Domain{dom}, uint32(groups),
		uint32(libvirt.ConnectGetAllDomainsStatsRunning|libvirt.ConnectGetAllDomainsStatsNowait))
	return records, isPulling, err
}

// diskCounters returns the bytes of all disks, and the counters of each. Both are nil if no disk has any.
func diskCounters(n map[string]int64, text map[string]string) (sum *api.Traffic, each map[string]api.DiskCounters) {
	requests := func(prefix string) api.RequestCounters {
		took := time.Duration(n[prefix+"times"])
		return api.RequestCounters{Requests: n[prefix+"reqs"], Bytes: n[prefix+"bytes"], Time: took.Microseconds()}
	}
	for i := range n["block.count"] {
		prefix := fmt.Sprintf("block.%d.", i)
		if _, known := n[prefix+"rd.bytes"]; !known {
			continue
		}
		if sum == nil {
			sum = &api.Traffic{}
			each = map[string]api.DiskCounters{}
		}
		disk := api.DiskCounters{Read: requests(prefix + "rd."), Write: requests(prefix + "wr.")}
		each[text[prefix+"name"]] = disk
		sum.In += disk.Read.Bytes
		sum.Out += disk.Write.Bytes
	}
	return sum, each
}

// interfaceCounters is diskCounters for interfaces. It replaces the names of their devices, which change with the host.
func interfaceCounters(
	n map[string]int64, text map[string]string, interfaces []domain.MeteredInterface,
) (sum *api.Traffic, each map[string]api.Traffic) {
	for i := range n["net.count"] {
		prefix := fmt.Sprintf("net.%d.", i)
		if _, known := n[prefix+"rx.bytes"]; !known {
			continue
		}
		if sum == nil {
			sum = &api.Traffic{}
			each = map[string]api.Traffic{}
		}
		traffic := api.Traffic{In: n[prefix+"rx.bytes"], Out: n[prefix+"tx.bytes"]}
		sum.In += traffic.In
		sum.Out += traffic.Out
		at := slices.IndexFunc(interfaces, func(other domain.MeteredInterface) bool { return other.Device == text[prefix+"name"] })
		if at >= 0 {
			each[interfaces[at].MAC] = traffic
		}
	}
	return sum, each
}

func addDiskLimits(c *api.LoadCounters, budget domain.DiskBudget) {
	if c.Disks == nil {
		return
	}
	var read, write api.RequestCounters
	for _, target := range budget.Targets {
		disk := c.Disks[target]
		read.Requests += disk.Read.Requests
		read.Bytes += disk.Read.Bytes
		write.Requests += disk.Write.Requests
		write.Bytes += disk.Write.Bytes
	}
	add := func(name string, rate uint64, used int64) {
		key := fmt.Sprintf("%s %s %s", budget.GroupName, strings.Join(budget.Targets, ","), name)
		addLimit(c, api.LimitedDisk, key, int64(min(rate, math.MaxInt64)), used)
	}
	add("total bytes", budget.TotalBytesSec, read.Bytes+write.Bytes)
	add("read bytes", budget.ReadBytesSec, read.Bytes)
	add("write bytes", budget.WriteBytesSec, write.Bytes)
	add("total requests", budget.TotalIopsSec, read.Requests+write.Requests)
	add("read requests", budget.ReadIopsSec, read.Requests)
	add("write requests", budget.WriteIopsSec, write.Requests)

	// A request above this size counts as several, so each limit of requests also limits the bytes.
	size := budget.SizeIopsSec
	add("total units", size*budget.TotalIopsSec, read.Bytes+write.Bytes)
	add("read units", size*budget.ReadIopsSec, read.Bytes)
	add("write units", size*budget.WriteIopsSec, write.Bytes)
}

// addLimit adds a limit, unless its rate is 0.
func addLimit(c *api.LoadCounters, resource, name string, rate, used int64) {
	if rate > 0 {
		c.Limits[resource+" "+name] = api.LimitCounter{Resource: resource, Rate: rate, Used: used}
	}
}
