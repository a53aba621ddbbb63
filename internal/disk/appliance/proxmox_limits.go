package appliance

import (
	"cmp"
	"math"
	"strconv"

	"virtlvm/internal/api"
)

// proxmoxMegabyte is the unit of the options rate and mbps, in bytes.
const proxmoxMegabyte = 1 << 20

// setPlugged applies vcpus, which is the number of CPUs at the start. The others are room to grow.
func (c proxmoxConfig) setPlugged(plugged int) {
	g := c.guest
	if plugged <= 0 || plugged == g.CPUs {
		return
	}
	if plugged < g.CPUs && g.CPUs <= maxCPUs {
		g.MaxCPUs = g.CPUs
	} else {
		g.drop(spareCPUs)
		g.Cores = min(g.Cores, plugged)
	}
	g.CPUs = plugged
}

// setCPUWeight reads cpuunits, which Proxmox clamps to the weights of cgroup v2.
func (c proxmoxConfig) setCPUWeight() {
	const usual = 100
	units := amount(c.settings, "cpuunits", 1)
	if units != 0 && units != usual {
		c.guest.CPUWeight = int(min(max(units, api.MinCPUWeight), api.MaxCPUWeight))
	}
}

// amount reads a positive decimal number, times a unit. It leaves any other value unread, and returns 0.
func amount(o settings, key string, unit int64) int64 {
	value, err := strconv.ParseFloat(o.peek(key), 64)
	scaled := math.Ceil(value * float64(unit))
	isValid := scaled > 0 && scaled <= float64(api.MaxDiskLimit)
	if err != nil || !isValid {
		return 0
	}
	o.get(key)
	return int64(scaled)
}

// networkLimit reads the rate of an interface, rounded up to what libvirt can store.
func networkLimit(o settings) int64 {
	rate := amount(o, "rate", proxmoxMegabyte)
	return min((rate+api.MinRate-1)/api.MinRate*api.MinRate, api.MaxNetworkLimit)
}

// diskLimit reads the limits of a drive. Bursts remain unread.
func diskLimit(o settings) api.DiskLimit {
	bytes := cmp.Or(total(o, "mbps", proxmoxMegabyte), total(o, "bps", 1))
	if bytes != 0 {
		bytes = max(bytes, api.MinRate)
	}
	return api.DiskLimit{IOPS: total(o, "iops", 1), Bytes: bytes}
}

// total reads a limit for both directions, or else the sum of one for each. A limit on only one direction has no equivalent.
func total(o settings, key string, unit int64) int64 {
	if both := amount(o, key, unit); both != 0 {
		return both
	}
	if o.peek(key+"_rd") == "" || o.peek(key+"_wr") == "" {
		return 0
	}
	reads := amount(o, key+"_rd", unit)
	writes := amount(o, key+"_wr", unit)
	if reads+writes != 0 {
		o.guest.drop("the separate limits for the reads and writes of %s", printable(o.of))
	}
	if reads == 0 || writes == 0 {
		return 0
	}
	return reads + writes
}
