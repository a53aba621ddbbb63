package cli

import (
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/config/parse"
)

func diskLimitFlag() cli.Flag {
	return valueFlag("disk-limit", "One `LIMIT` per second for all disks, such as 2000iops, 200M or 2000iops,200M; or none", "")
}

func cpuWeightFlag() cli.Flag {
	return valueFlag("cpu-weight", "Share `WEIGHT` of a busy host, from 2 to 10000, where other guests have 100; or none", "")
}

func readLimits(c *cli.Context) (change api.LimitChange, _ error) {
	if c.IsSet("disk-limit") {
		limit, err := parse.DiskLimit(c.String("disk-limit"))
		if err != nil {
			return change, usageError("--disk-limit: %v", err)
		}
		change.DiskLimit = &limit
	}
	if !c.IsSet("cpu-weight") {
		return change, nil
	}

	text := c.String("cpu-weight")
	if strings.EqualFold(text, api.NoLimit) {
		change.CPUWeight = new(0)
		return change, nil
	}
	weight, err := strconv.Atoi(text)
	if err != nil || weight < api.MinCPUWeight || weight > api.MaxCPUWeight {
		return change, usageError("--cpu-weight: invalid weight %q; specify from %d to %d, or none", text, api.MinCPUWeight, api.MaxCPUWeight)
	}
	change.CPUWeight = &weight
	return change, nil
}

// limits prints those of a guest. That of an interface is part of its description.
func (p *program) limits(s api.GuestSettings) {
	if s.DiskLimit != (api.DiskLimit{}) {
		p.field("disk limit", s.DiskLimit.String()+" for all disks together")
	}
	if s.CPUWeight != 0 {
		p.field("CPU weight", strconv.Itoa(s.CPUWeight))
	}
	for _, other := range s.OtherLimits {
		p.field("limit", cell(other))
	}
}
