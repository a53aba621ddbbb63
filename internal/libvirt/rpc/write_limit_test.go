package rpc

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestWriteLimitRestoresOwnSettings(t *testing.T) {
	own := diskLimit{"vda", ioLimit{"a&b=c", map[string]int64{"total_iops_sec": 50, "total_iops_sec_max": 90}}}
	limited := withWriteLimit(own, nil, 9000, 10)[0]
	assert.Equal(t, map[string]int64{"read_iops_sec": 40, "write_iops_sec": 10, "read_bytes_sec": 0, "write_bytes_sec": 9000}, limited.values)

	limited = withWriteLimit(limited, nil, 8000, 70)[0]
	assert.Equal(t, map[string]int64{"total_iops_sec": 50, "read_bytes_sec": 0, "write_bytes_sec": 8000}, limited.values)
	assert.Equal(t, []diskLimit{own}, withWriteLimit(limited, nil, 0, 0))

	args := own.monitorArguments("disk0")
	assert.EqualValues(t, 50, args["iops"], "a total is also restored during a migration")
	assert.EqualValues(t, 90, args["iops_max"])
}

func TestWriteLimitLeavesAnUnlimitedDiskWithoutGroup(t *testing.T) {
	limited := withWriteLimit(diskLimit{target: "vda"}, nil, 9000, 10)[0]
	assert.Equal(t, WriteLimitGroup+"disk=vda", limited.group)
	numbers, texts := parameters(withWriteLimit(limited, nil, 0, 0)[0].parameters())
	assert.Empty(t, texts)
	assert.Len(t, numbers, 19)
	for name, n := range numbers {
		assert.Zero(t, n, name)
	}
}

func TestWriteLimitsStayWithinTheBudgetOfAGroup(t *testing.T) {
	budget := ioLimit{"virtlvm", map[string]int64{"total_iops_sec": 900}}
	disks := map[string]ioLimit{"vda": budget, "vdb": budget, "vdc": budget}
	limit := func(target string, requests int64) (allowed int64) {
		var others []diskLimit
		for name, now := range disks {
			if name != target {
				others = append(others, diskLimit{name, now})
			}
		}
		for _, change := range withWriteLimit(diskLimit{target, disks[target]}, others, requests<<16, requests) {
			for name, now := range disks { // as QEMU does
				if name == change.target || now.group == change.group {
					disks[name] = change.ioLimit
				}
			}
		}

		groups := map[string]int64{}
		for _, now := range disks {
			groups[now.group] = now.values["total_iops_sec"] + now.values["read_iops_sec"] + now.values["write_iops_sec"]
		}
		for _, n := range groups {
			allowed += n
		}
		return allowed
	}

	for _, step := range []struct {
		target   string
		requests int64
	}{{"vda", 100}, {"vdb", 5000}, {"vda", 20}, {"vdc", 200}, {"vda", 0}, {"vda", 0}, {"vdc", 0}, {"vdb", 0}} {
		require.EqualValues(t, 900, limit(step.target, step.requests), step)
	}
	assert.Equal(t, map[string]ioLimit{"vda": budget, "vdb": budget, "vdc": budget}, disks)
}

func TestWriteLimitCarriesOverToAnotherBudget(t *testing.T) {
	before := withWriteLimit(diskLimit{"vda", ioLimit{"virtlvm", map[string]int64{"total_iops_sec": 50}}}, nil, 9000, 70)[0]
	bytes, requests := before.writeRates()

	raised := diskLimit{"vda", ioLimit{"virtlvm", map[string]int64{"total_iops_sec": 500}}}
	after := withWriteLimit(raised, nil, bytes, requests)[0]
	assert.Equal(t, map[string]int64{"read_iops_sec": 450, "write_iops_sec": 50, "read_bytes_sec": 0, "write_bytes_sec": 9000}, after.values)
	assert.Equal(t, []diskLimit{raised}, withWriteLimit(after, nil, 0, 0))
}
