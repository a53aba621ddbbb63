package rpc

import (
	"os"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
)

const (
	procAllStats  = 344
	procAllGuests = 273
)

// newRunningFake is a libvirtd with a PID file.
func newRunningFake(t *testing.T) *fakeLibvirt {
	t.Helper()
	run := newFake(t).dir
	require.NoError(t, os.WriteFile(filepath.Join(run, "libvirtd.pid"), []byte(strconv.Itoa(os.Getpid())), 0o600))
	require.NoError(t, os.Mkdir(filepath.Join(run, "libvirt"), 0o700))
	f := newFakeIn(t, filepath.Join(run, "libvirt"), both...)
	f.set(procAllGuests, xdr(uint32(1), "vm1", [16]byte{1, 2, 3}, uint32(5), uint32(1)))
	return f
}

func TestLoadMeter(t *testing.T) {
	f := newRunningFake(t)
	counter := func(name string, n uint64) []byte { return xdr(name, uint32(4), n) }
	f.set(procAllStats, xdr(uint32(2),
		"vm1", [16]byte{1, 2, 3}, uint32(5), uint32(9), counter("cpu.time", 7e9),
		counter("block.count", 3), // the second is an empty drive
		counter("block.0.rd.bytes", 10), counter("block.0.wr.bytes", 20), counter("block.2.rd.bytes", 1), counter("block.2.wr.bytes", 2),
		counter("net.count", 1), counter("net.0.rx.bytes", 0), counter("net.0.tx.bytes", 40),
		"busy", [16]byte{4}, uint32(6), uint32(1), counter("block.count", 1)))
	all, err := New(Options{Dir: f.dir}).LoadMeter(time.Minute).Read(ctx)
	require.NoError(t, err)
	cpu := int64(7000)
	assert.Equal(t, map[string]api.LoadCounters{
		uuid:                                   {Epoch: "5", CPU: &cpu, Disk: &api.Traffic{In: 11, Out: 22}, Network: &api.Traffic{Out: 40}},
		"04000000-0000-0000-0000-000000000000": {Epoch: "6"},
	}, all)
	assert.Equal(t, statsRequest(2|16|32), f.last(procAllStats))
}

func statsRequest(groups uint32) request {
	return request{"libvirt-sock-ro", procAllStats, xdr(uint32(1), "vm1", [16]byte{1, 2, 3}, uint32(5), groups, uint32(16|1<<29))}
}

func TestLoadMeterSparesAGuestWithABlockPull(t *testing.T) {
	f := newRunningFake(t)
	f.set(procAllStats, xdr(uint32(0)))
	for job, groups := range map[string]uint32{"pull": 2 | 16, "copy": 2 | 16 | 32} {
		status := "<domstatus><blockjobs><blockjob name='job' type='" + job + "'/></blockjobs></domstatus>"
		require.NoError(t, os.WriteFile(filepath.Join(f.dir, "vm1.xml"), []byte(status), 0o600))
		_, err := New(Options{Dir: f.dir, StatusDir: f.dir}).LoadMeter(time.Minute).Read(ctx)
		require.NoError(t, err)
		assert.Equal(t, statsRequest(groups), f.last(procAllStats), job)
	}
}

func TestLoadMeterDoesNotStartLibvirt(t *testing.T) {
	f := newRunningFake(t)
	require.NoError(t, os.Remove(filepath.Join(f.dir, "../libvirtd.pid")))
	_, err := New(Options{Dir: f.dir}).LoadMeter(time.Minute).Read(ctx)
	require.ErrorContains(t, err, "libvirt is not running")
	assert.Zero(t, f.last(procAuthList))
}

func TestLoadMeterOccupiesOneWorkerOfABlockedLibvirt(t *testing.T) {
	f, release := newRunningFake(t), make(chan struct{})
	var queries atomic.Int32
	f.set(procAllStats, func() []byte {
		queries.Add(1)
		<-release
		return xdr(uint32(0))
	})
	m := New(Options{Dir: f.dir}).LoadMeter(time.Millisecond)
	for attempts := 0; attempts < 20; attempts += int(queries.Load()) {
		_, err := m.Read(ctx)
		require.ErrorContains(t, err, "libvirt timed out")
	}
	assert.EqualValues(t, 1, queries.Load())

	late := m.flight.DoChan("", nil)
	close(release)
	require.ErrorContains(t, (<-late).Err, "libvirt timed out", "a late answer has no known time")
}
