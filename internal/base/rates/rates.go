// Package rates derives the current load of a guest from two samples of its counters.
package rates

import (
	"slices"
	"time"

	"virtlvm/internal/api"
)

// limitedFrom is the share of a limit from which it counts as holding the guest back. A throttled guest does not reach all of it:
// TCP backs off after a dropped packet, and a sample catches a part of a burst. cockpit/src/load.ts has the same value.
const limitedFrom = 0.85

// Guest is the load of a guest between two samples. A figure that is unknown is nil, and none is negative.
type Guest struct {
	CPU      *float64 `json:"cpu,omitempty"`      // busy processors
	CPUWait  *float64 `json:"cpu_wait,omitempty"` // virtual processors that wait for a real one
	Memory   *float64 `json:"memory,omitempty"`   // resident bytes
	IOPS     *float64 `json:"iops,omitempty"`     // reads and writes per second
	Read     *float64 `json:"read,omitempty"`     // bytes per second, as are Written, Received and Sent
	Written  *float64 `json:"written,omitempty"`
	Latency  *float64 `json:"latency,omitempty"` // mean seconds of a read or write; nil if none has ended
	Received *float64 `json:"received,omitempty"`
	Sent     *float64 `json:"sent,omitempty"`
	// LimitUse has, for each resource with limits, the largest share of one that the guest has used.
	LimitUse map[string]float64 `json:"limit_use,omitempty"`
	// Limited lists the resources whose limit holds the guest back.
	Limited []string `json:"limited,omitempty"`
}

// Comparable reports whether two samples from one host are of the same run of a guest, and in order.
func Comparable(before, after api.LoadCounters) bool {
	return before.Epoch == after.Epoch && !before.Time.IsZero() && after.Time.After(before.Time)
}

// Between returns the load between two samples from one host. If they are not comparable, only the memory is known.
func Between(before, after api.LoadCounters) Guest {
	var g Guest
	if after.Memory != nil {
		g.Memory = new(float64(*after.Memory))
	}
	if !Comparable(before, after) {
		return g
	}
	over := interval(after.Time.Sub(before.Time))
	g.CPU = over.processors(before.CPU, after.CPU)
	g.CPUWait = over.processors(before.CPUWait, after.CPUWait)
	g.Read, g.Written = over.traffic(before.Disk, after.Disk)
	g.Received, g.Sent = over.traffic(before.Network, after.Network)
	g.IOPS, g.Latency = over.requests(before.Disks, after.Disks)

	g.LimitUse = over.limitUse(before.Limits, after.Limits)
	for resource, share := range g.LimitUse {
		if share >= limitedFrom {
			g.Limited = append(g.Limited, resource)
		}
	}
	slices.Sort(g.Limited)
	return g
}

// interval is the time between two samples.
type interval time.Duration

// rate returns the increase of a counter per second, or nil if it has decreased.
func (i interval) rate(before, after int64) *float64 {
	if after < before {
		return nil
	}
	return new(float64(after-before) / time.Duration(i).Seconds())
}

// processors converts counters of milliseconds.
func (i interval) processors(before, after *int64) *float64 {
	if before == nil || after == nil {
		return nil
	}
	milliseconds := i.rate(*before, *after)
	if milliseconds == nil {
		return nil
	}
	return new(*milliseconds / 1000)
}

func (i interval) traffic(before, after *api.Traffic) (in, out *float64) {
	if before == nil || after == nil {
		return nil, nil
	}
	return i.rate(before.In, after.In), i.rate(before.Out, after.Out)
}

// requests counts the disks that both samples have.
func (i interval) requests(before, after map[string]api.DiskCounters) (iops, latency *float64) {
	var requests, microseconds int64
	for target, now := range after {
		then, existed := before[target]
		ended := now.Read.Requests + now.Write.Requests - then.Read.Requests - then.Write.Requests
		took := now.Read.Time + now.Write.Time - then.Read.Time - then.Write.Time
		isSameDisk := existed && ended >= 0 && took >= 0
		if !isSameDisk {
			continue
		}
		requests += ended
		microseconds += took
		iops = i.rate(0, requests)
	}
	if requests == 0 {
		return iops, nil
	}
	return iops, new(float64(microseconds) / 1e6 / float64(requests))
}

// limitUse omits a limit that has changed between the samples.
func (i interval) limitUse(before, after map[string]api.LimitCounter) map[string]float64 {
	shares := map[string]float64{}
	for key, now := range after {
		then := before[key]
		used := i.rate(then.Used, now.Used)
		isSameLimit := now.Rate > 0 && then.Rate == now.Rate && used != nil
		if isSameLimit {
			shares[now.Resource] = max(shares[now.Resource], *used/float64(now.Rate))
		}
	}
	return shares
}
