package rpc

import (
	"cmp"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/digitalocean/go-libvirt"
)

// ioLimit is the <iotune> of a disk.
type ioLimit struct {
	group  string
	values map[string]int64 // by the names of libvirt's parameters; an absent one is 0
}

// rateNames maps libvirt's parameters for the sustained rates to those of QEMU. Each also has a burst, and a length of that.
func rateNames() map[string]string {
	return map[string]string{
		"total_bytes_sec": "bps", "read_bytes_sec": "bps_rd", "write_bytes_sec": "bps_wr",
		"total_iops_sec": "iops", "read_iops_sec": "iops_rd", "write_iops_sec": "iops_wr",
	}
}

const requestSize = "size_iops_sec"

// parameters names every value, because libvirt keeps those that are omitted.
func (t ioLimit) parameters() []libvirt.TypedParam {
	params := []libvirt.TypedParam{numberParameter(requestSize, t.values[requestSize])}
	for _, rate := range slices.Sorted(maps.Keys(rateNames())) {
		for _, name := range []string{rate, rate + "_max", rate + "_max_length"} {
			params = append(params, numberParameter(name, t.values[name]))
		}
	}
	if t.group != "" {
		params = append(params, libvirt.TypedParam{Field: groupName, Value: *libvirt.NewTypedParamValueString(t.group)})
	}
	return params
}

// monitorArguments returns those of QEMU's block_set_io_throttle.
func (t ioLimit) monitorArguments(device string) map[string]any {
	args := map[string]any{"id": device, "iops_size": t.values[requestSize]}
	if t.group != "" {
		args["group"] = t.group
	}
	for rate, name := range rateNames() {
		args[name] = t.values[rate]
		args[name+"_max"] = t.values[rate+"_max"]
		args[name+"_max_length"] = max(t.values[rate+"_max_length"], 1)
	}
	return args
}

// isPaced reports whether LimitWrites has limited the disk.
func (t ioLimit) isPaced() bool { return strings.HasPrefix(t.group, WriteLimitGroup) }

// writeRates returns the most that a disk may write per second. 0 is unlimited.
func (t ioLimit) writeRates() (bytes, requests int64) {
	bytes = cmp.Or(t.values["write_bytes_sec"], t.values["total_bytes_sec"])
	requests = cmp.Or(t.values["write_iops_sec"], t.values["total_iops_sec"])
	return bytes, requests
}

// own returns the settings that the administrator has given the disk, without zeros.
func (t ioLimit) own() ioLimit {
	own := ioLimit{group: t.group, values: map[string]int64{}}
	maps.Copy(own.values, t.values)
	if query, isPaced := strings.CutPrefix(t.group, WriteLimitGroup); isPaced {
		saved, _ := url.ParseQuery(query) //nolint:errcheck // paced has encoded it
		own.group = saved.Get(groupName)
		clear(own.values)
		for name := range saved {
			own.values[name], _ = strconv.ParseInt(saved.Get(name), 10, 64) //nolint:errcheck // a text counts as 0
		}
	}
	maps.DeleteFunc(own.values, func(_ string, n int64) bool { return n == 0 })
	if len(own.values) == 0 {
		own.group = ""
	}
	return own
}

// share returns the part of a group's budget for some of its members.
func (t ioLimit) share(members, all int) ioLimit {
	part := ioLimit{group: t.group, values: maps.Clone(t.values)}
	for rate := range rateNames() {
		if n := t.values[rate]; n != 0 && members < all {
			part.values[rate] = max(n/int64(all)*int64(members), 1)
		}
	}
	return part
}

// paced returns the settings of a disk with a write limit. t is the budget of its group, which has some members.
func (t ioLimit) paced(target string, members int, bytes, requests int64) ioLimit {
	saved := url.Values{"disk": {target}}
	for name, n := range t.values {
		saved.Set(name, strconv.FormatInt(n, 10))
		saved.Set(groupName, t.group)
	}

	share := t.share(1, members).values
	values := map[string]int64{}
	for unit, limit := range map[string]int64{"_bytes_sec": bytes, "_iops_sec": requests} {
		total := share["total"+unit]
		switch {
		case total == 0:
			values["read"+unit] = share["read"+unit]
			values["write"+unit] = min(limit, cmp.Or(share["write"+unit], limit))
		case total <= max(limit, 1):
			values["total"+unit] = total
		default: // a total excludes the other two
			values["write"+unit] = max(min(limit, total/2), 1)
			values["read"+unit] = total - values["write"+unit]
		}
	}
	return ioLimit{group: WriteLimitGroup + saved.Encode(), values: values}
}

// diskLimit is what a disk has, or is to get.
type diskLimit struct {
	target string
	ioLimit
}

// withWriteLimit returns the changes that set the write limit of a disk, or lift it if bytes is 0. others are the further members of
// the group in which the administrator has put it.
//
// A disk can be in only one group. It therefore leaves with its share of the budget, by which that of the rest is reduced. The
// first change stores the whole budget in the name of the disk's new group.
func withWriteLimit(disk diskLimit, others []diskLimit, bytes, requests int64) []diskLimit {
	budget := disk.own()
	var staying []string
	for _, other := range others {
		if other.isPaced() {
			budget = other.own()
		} else {
			staying = append(staying, other.target)
		}
	}

	members := len(others) + 1
	if bytes == 0 {
		return []diskLimit{{disk.target, budget.share(len(staying)+1, members)}}
	}
	changes := []diskLimit{{disk.target, budget.paced(disk.target, members, bytes, requests)}}
	if len(staying) > 0 { // one member changes the whole group
		changes = append(changes, diskLimit{staying[0], budget.share(len(staying), members)})
	}
	return changes
}
