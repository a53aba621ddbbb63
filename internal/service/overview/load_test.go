package overview

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
)

func TestHostCountersCountEachTransferOnce(t *testing.T) {
	root := fstest.MapFS{
		"proc/stat": {Data: []byte("cpu  100 20 3 9000 500 4 5 60 70 8\ncpu0 1 2\ncpu1 1 2\nintr 5\nbtime 1700000000\n")},
		"proc/diskstats": {Data: []byte(`   8   0 sda 1 0 10 0 1 0 100 0 0 0 0
   8   1 sda1 1 0 10 0 1 0 100 0 0 0 0
   8  16 sdb 1 0 20 0 1 0 200 0 0 0 0
 253   0 dm-0 2 0 30 0 2 0 300 0 0 0 0
 259   0 nvme0c0n1 1 0 1 0 1 0 2 0 0 0 0
 259   1 nvme0n1 1 0 1 0 1 0 2 0 0 0 0
   8  32 sdc
`)},
		"proc/net/dev": {Data: []byte(`Inter-|   Receive                                                |  Transmit
 face |bytes    packets errs drop fifo frame compressed multicast|bytes    packets errs drop fifo colls carrier compressed
    lo: 9 1 0 0 0 0 0 0 9 1 0 0 0 0 0 0
  eth0:12345678901 1 0 0 0 0 0 0 70 1 0 0 0 0 0 0
  eth1: 1 1 0 0 0 0 0 0 7 1 0 0 0 0 0 0
 bond0: 12345678902 2 0 0 0 0 0 0 77 2 0 0 0 0 0 0
   br0: 500 1 0 0 0 0 0 0 50 1 0 0 0 0 0 0
 vnet0: 50 1 0 0 0 0 0 0 500 1 0 0 0 0 0 0
`)},
	}
	for _, name := range []string{
		"block/sda/device/state", "block/sdb/device/state", "block/nvme0c0n1/device/state", "block/nvme0n1/device/iopolicy",
		"block/dm-0/size", "block/sda1/size", "net/eth0/device/vendor", "net/eth1/device/vendor", "net/br0/mtu",
	} {
		root["sys/class/"+name] = &fstest.MapFile{}
	}
	c, cpus, err := hostCounters(root)
	require.NoError(t, err)
	assert.Equal(t, 2, cpus)
	assert.EqualValues(t, 1320, *c.CPU)
	assert.Equal(t, &api.Traffic{In: 31 * 512, Out: 302 * 512}, c.Disk)
	assert.Equal(t, &api.Traffic{In: 12345678902, Out: 77}, c.Network)

	root["sys/class/net/vnet0/device/vendor"] = &fstest.MapFile{}
	more, _, _ := hostCounters(root)
	assert.NotEqual(t, c.Epoch, more.Epoch, "a new device must not look like a transfer")

	delete(root, "proc/diskstats")
	c, _, err = hostCounters(root)
	require.ErrorContains(t, err, "proc/diskstats")
	assert.Nil(t, c.Disk)
	assert.NotNil(t, c.CPU)
}

// loadPeers answer according to their names.
type loadPeers struct {
	api.Caller
	asked sync.Map
}

func (p *loadPeers) Call(ctx context.Context, host, _ string, _, out any) error {
	p.asked.Store(host, time.Now())
	switch host {
	case "old":
		return api.Version{}.CheckRelease(host)
	case "well":
		*out.(*api.HostLoad) = api.HostLoad{CPUs: 8}
		return nil
	}
	<-ctx.Done()
	return ctx.Err()
}

func TestLoadLeavesGapsForHostsThatDoNotAnswer(t *testing.T) {
	root := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		peers, began := &loadPeers{}, time.Now()
		guests := map[string]api.LoadCounters{"uuid": {Epoch: "1"}}
		c := &Cluster{
			Ports: Ports{Host: "self", Peers: peers, Now: time.Now, Root: root},
			Meters: Meters{
				Hosts: func(context.Context) ([]string, error) {
					return []string{"dead", "hung", "old", "self", "well"}, errors.New("one lockspace is unreadable")
				},
				Guests: func(context.Context) (map[string]api.LoadCounters, error) { return guests, nil },
			},
		}
		all := c.Load(t.Context())
		assert.Equal(t, loadTimeout, time.Since(began))
		require.Len(t, all, 5)
		assert.Equal(t, api.HostLoad{Host: "dead", Problem: "the host does not answer"}, all[0])
		assert.Equal(t, api.HostLoad{Host: "old", Problem: api.Version{}.CheckRelease("old").Error()}, all[2])
		assert.Equal(t, api.HostLoad{Host: "well", CPUs: 8}, all[4])
		asked, _ := peers.asked.Load("well")
		assert.Equal(t, began, asked)

		assert.Equal(t, began, all[3].Time)
		assert.Equal(t, guests, all[3].Guests)
		assert.Contains(t, all[3].Problem, "cannot read the load of the host")
	})
}

// slowPeer answers after a delay.
type slowPeer struct {
	api.Caller
	delay atomic.Int64
}

func (p *slowPeer) Call(ctx context.Context, _, _ string, _, out any) error {
	select {
	case <-time.After(time.Duration(p.delay.Load())):
		*out.(*api.HostLoad) = api.HostLoad{CPUs: 8}
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func TestASilentHostDelaysTheLoadOnce(t *testing.T) {
	root := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		peer := &slowPeer{}
		c := &Cluster{
			Ports: Ports{Host: "self", Peers: peer, Now: time.Now, Root: root},
			Meters: Meters{
				Hosts:  func(context.Context) ([]string, error) { return []string{"other"}, nil },
				Guests: func(context.Context) (map[string]api.LoadCounters, error) { return nil, nil },
			},
		}
		for i, step := range []struct {
			delay, takes time.Duration
			problem      string
		}{
			{time.Hour, loadTimeout, "the host does not answer"},
			{time.Hour, silentTimeout, "the host does not answer"},
			{time.Second, silentTimeout, "the host does not answer"},
			{time.Second, time.Second, ""},
		} {
			peer.delay.Store(int64(step.delay))
			began := time.Now()
			assert.Equal(t, step.problem, c.Load(t.Context())[0].Problem, i)
			assert.Equal(t, step.takes, time.Since(began), i)
			time.Sleep(2 * loadTimeout)
		}
	})
}
