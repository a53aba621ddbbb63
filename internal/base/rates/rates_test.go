package rates

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
)

// sample returns counters that have all grown in proportion to n.
func sample(seconds, n int64) api.LoadCounters {
	return api.LoadCounters{
		Epoch: "1", Time: time.Unix(seconds, 0), CPU: new(10 * n), CPUWait: new(5 * n), Memory: new(int64(64)),
		Disk: &api.Traffic{In: n, Out: 2 * n}, Network: &api.Traffic{In: 3 * n, Out: 4 * n},
		Disks: map[string]api.DiskCounters{"vda": {Write: api.RequestCounters{Requests: n, Time: 250_000 * n}}},
		Limits: map[string]api.LimitCounter{
			"requests": {Resource: "disk", Rate: 100, Used: n},
			"bytes":    {Resource: "disk", Rate: 1000, Used: n},
			"in":       {Resource: "network", Rate: 200, Used: n},
		},
	}
}

func TestBetween(t *testing.T) {
	assert.Equal(t, Guest{
		CPU: new(1.0), CPUWait: new(0.5), Memory: new(64.0), IOPS: new(100.0), Latency: new(0.25),
		Read: new(100.0), Written: new(200.0), Received: new(300.0), Sent: new(400.0),
		LimitUse: map[string]float64{"disk": 1, "network": 0.5}, Limited: []string{"disk"},
	}, Between(sample(1, 100), sample(3, 300)))

	idle := Between(sample(1, 100), sample(3, 100))
	assert.Equal(t, new(0.0), idle.IOPS)
	assert.Nil(t, idle.Latency)
	assert.Empty(t, idle.Limited)
}

func TestAResetYieldsNoRate(t *testing.T) {
	restarted := sample(3, 900)
	restarted.Epoch = "2"
	for reason, after := range map[string]api.LoadCounters{
		"restart": restarted, "restart with the same ID": sample(3, 5), "clock set back": sample(1, 900), "same sample": sample(2, 100),
	} {
		g := Between(sample(2, 100), after)
		assert.Empty(t, g.LimitUse, reason)
		g.LimitUse = nil
		assert.Equal(t, Guest{Memory: new(64.0)}, g, reason)
	}
}

func TestChangedDevicesAndLimits(t *testing.T) {
	before := sample(1, 100)
	before.Disks["detached"] = api.DiskCounters{Read: api.RequestCounters{Requests: 1e6}}
	after := sample(2, 200)
	after.Disks["attached"] = api.DiskCounters{Read: api.RequestCounters{Requests: 1e6}}
	after.Limits["requests"] = api.LimitCounter{Resource: "disk", Rate: 10, Used: 200}
	g := Between(before, after)
	assert.Equal(t, new(100.0), g.IOPS)
	assert.Empty(t, g.Limited)
}
