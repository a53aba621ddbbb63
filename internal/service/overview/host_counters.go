package overview

import (
	"errors"
	"fmt"
	"io/fs"
	"strconv"
	"strings"

	"virtlvm/internal/api"
)

// Units of the kernel's counters; see proc_stat(5) and the kernel's iostats.rst.
const (
	tickMilliseconds = 10
	sectorBytes      = 512
)

// hostCounters reads the counters and the number of processors from the proc and sys directories of root. Only devices
// with hardware behind them count, so that no partition, multipath map, LV, bond, VLAN, bridge or tap repeats a transfer.
func hostCounters(root fs.FS) (c *api.LoadCounters, cpus int, failed error) {
	rows := func(name string) (all [][]string) {
		text, err := fs.ReadFile(root, "proc/"+name)
		if err != nil {
			failed = errors.Join(failed, fmt.Errorf("cannot read the load of the host: %w", err))
		}
		for line := range strings.Lines(string(text)) {
			if fields := strings.Fields(strings.Replace(line, ":", " ", 1)); len(fields) > 1 {
				all = append(all, fields)
			}
		}
		return all
	}
	exists := func(name string) bool {
		_, err := fs.Stat(root, "sys/class/"+name)
		return err == nil
	}
	var boot string
	var disks, interfaces int
	c = &api.LoadCounters{}
	for _, f := range rows("stat") {
		switch {
		case f[0] == "cpu": // user and nice, which include the guests; system, irq and softirq
			busy := sum(f, 1, 2, 3, 6, 7) * tickMilliseconds
			c.CPU = &busy
		case strings.HasPrefix(f[0], "cpu"):
			cpus++
		case f[0] == "btime":
			boot = f[1]
		}
	}
	for _, f := range rows("diskstats") {
		if len(f) < 10 {
			continue
		}
		// The device of an NVMe multipath namespace is a subsystem, which has an I/O policy. Its paths count.
		if device := "block/" + strings.ReplaceAll(f[2], "/", "!") + "/device"; exists(device) && !exists(device+"/iopolicy") {
			c.Disk = add(c.Disk, sum(f, 5)*sectorBytes, sum(f, 9)*sectorBytes)
			disks++
		}
	}
	for _, f := range rows("net/dev") {
		if exists("net/" + f[0] + "/device") {
			c.Network = add(c.Network, sum(f, 1), sum(f, 9))
			interfaces++
		}
	}
	c.Epoch = fmt.Sprintf("%s/%d/%d", boot, disks, interfaces)
	return c, cpus, failed
}

// sum adds the numbers in some columns of a row. A missing or invalid one is 0.
func sum(row []string, columns ...int) (total int64) {
	for _, i := range columns {
		if i < len(row) {
			n, _ := strconv.ParseInt(row[i], 10, 64) //nolint:errcheck // the kernel writes numbers
			total += n
		}
	}
	return total
}

func add(t *api.Traffic, in, out int64) *api.Traffic {
	if t == nil {
		t = &api.Traffic{}
	}
	return &api.Traffic{In: t.In + in, Out: t.Out + out}
}
