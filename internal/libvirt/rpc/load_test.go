package rpc

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/running"
)

const procAllStats = 344

// meteredHost is a libvirtd with a PID file, status files and processes.
type meteredHost struct {
	*fakeLibvirt
	proc     string
	observer *running.Observer
}

func newMeteredHost(t *testing.T) meteredHost {
	t.Helper()
	run := newFake(t).dir
	h := meteredHost{proc: filepath.Join(t.TempDir(), "proc")}
	require.NoError(t, os.WriteFile(filepath.Join(run, "libvirtd.pid"), []byte(strconv.Itoa(os.Getpid())), 0o600))
	require.NoError(t, os.Mkdir(filepath.Join(run, "libvirt"), 0o700))
	h.fakeLibvirt = newFakeIn(t, filepath.Join(run, "libvirt"), both...)
	h.observer = running.New(h.dir, h.proc)
	return h
}

func meteredUUID(n int) string { return fmt.Sprintf("%02x000000-0000-0000-0000-000000000000", n) }

// add starts the guest vmN with the ID and PID N. private and public are parts of its status file.
func (h meteredHost) add(n int, state, private, public string) {
	h.t.Helper()
	domain := fmt.Sprintf("<domain id='%d'><name>vm%d</name><uuid>%s</uuid>%s</domain>", n, n, meteredUUID(n), public)
	status := fmt.Sprintf("<domstatus state='%s' pid='%d'>%s%s</domstatus>", state, n, private, domain)
	process := filepath.Join(h.proc, strconv.Itoa(n))
	for path, text := range map[string]string{
		filepath.Join(h.dir, fmt.Sprintf("vm%d.xml", n)): status,
		process + "/stat":              "1 (qemu) S" + strings.Repeat(" 1", 20),
		process + "/cmdline":           meteredUUID(n),
		process + "/status":            "Name:\tqemu\nVmRSS:\t     400 kB\nHugetlbPages:\t    2048 kB\n",
		process + "/task/11/schedstat": "3000000000 20000000 7\n",
		process + "/task/12/schedstat": "1000000000 5000000 7\n",
	} {
		h.write(path, text)
	}
}

func (h meteredHost) write(path, text string) {
	h.t.Helper()
	require.NoError(h.t, os.MkdirAll(filepath.Dir(path), 0o700))
	require.NoError(h.t, os.WriteFile(path, []byte(text), 0o600))
}

// kernel writes a file below /proc, or with "../sys" below /sys.
func (h meteredHost) kernel(name, text string) { h.write(filepath.Join(h.proc, name), text) }

func (h meteredHost) meter(patience time.Duration) *LoadMeter {
	return New(Options{Dir: h.dir, StatusDir: h.dir}).LoadMeter(patience)
}

func statsCounter(name string, n uint64) []byte { return xdr(name, uint32(4), n) }

func statsText(name, value string) []byte { return xdr(name, uint32(7), value) }

func statsAnswer(params ...[]byte) []byte {
	return xdr(uint32(1), "vm1", [16]byte{1}, uint32(1), uint32(len(params)), slices.Concat(params...))
}

func statsRequest(groups uint32) request {
	return request{"libvirt-sock-ro", procAllStats, xdr(uint32(1), "vm1", [16]byte{1}, uint32(1), groups, uint32(16|1<<29))}
}

func TestLoadMeter(t *testing.T) {
	const tune = "<iotune><total_iops_sec>200</total_iops_sec><group_name>all</group_name></iotune>"
	h := newMeteredHost(t)
	h.add(2, "paused", "", "")
	h.add(1, "running", "<vcpus><vcpu id='0' pid='11'/><vcpu id='1' pid='12'/></vcpus>", `
<metadata><t:tags xmlns:t='urn:virtlvm:tags:1'><t:tag>web</t:tag></t:tags></metadata>
<cputune><quota>50000</quota></cputune>
<devices>
  <disk><target dev='vda'/>`+tune+`</disk><disk device='cdrom'><target dev='sda'/></disk><disk><target dev='vdb'/>`+tune+`</disk>
  <interface><mac address='52:54:00:00:00:01'/><target dev='vnet7'/><bandwidth><outbound average='8'/></bandwidth></interface>
</devices>`)
	h.kernel("1/cgroup", "0::/machine.slice/vm1.scope/libvirt/emulator\n")
	h.kernel("../sys/fs/cgroup/machine.slice/vm1.scope/libvirt/cpu.stat", "usage_usec 7000000\nuser_usec 1\n")
	h.set(procAllStats, statsAnswer(statsCounter("block.count", 3),
		statsText("block.0.name", "vda"), statsCounter("block.0.rd.bytes", 10), statsCounter("block.0.wr.bytes", 20),
		statsCounter("block.0.wr.reqs", 4), statsCounter("block.0.wr.times", 9000),
		statsText("block.1.name", "sda"),
		statsText("block.2.name", "vdb"), statsCounter("block.2.rd.bytes", 1), statsCounter("block.2.rd.reqs", 1),
		statsCounter("net.count", 1), statsText("net.0.name", "vnet7"), statsCounter("net.0.rx.bytes", 0), statsCounter("net.0.tx.bytes", 40)))

	all, err := h.meter(time.Minute).Read(ctx, h.observer)
	require.NoError(t, err)
	read := all[meteredUUID(1)].Time
	assert.NotZero(t, read)
	assert.Equal(t, map[string]api.LoadCounters{meteredUUID(1): {
		Epoch: "1", Name: "vm1", Tags: []string{"web"}, Time: read,
		CPUs: 2, CPU: new(int64(7000)), CPUWait: new(int64(25)), Memory: new(int64((400 + 2048) << 10)),
		Disk: &api.Traffic{In: 11, Out: 20},
		Disks: map[string]api.DiskCounters{
			"vda": {Read: api.RequestCounters{Bytes: 10}, Write: api.RequestCounters{Requests: 4, Bytes: 20, Time: 9}},
			"vdb": {Read: api.RequestCounters{Requests: 1, Bytes: 1}},
		},
		Network:    &api.Traffic{Out: 40},
		Interfaces: map[string]api.Traffic{"52:54:00:00:00:01": {Out: 40}},
		Limits: map[string]api.LimitCounter{
			"cpu thread 11":                   {Resource: "cpu", Rate: 500, Used: 3000},
			"cpu thread 12":                   {Resource: "cpu", Rate: 500, Used: 1000},
			"disk all vda,vdb total requests": {Resource: "disk", Rate: 200, Used: 5},
			"network 52:54:00:00:00:01 out":   {Resource: "network", Rate: 8000, Used: 40},
		},
	}}, all)
	assert.Equal(t, statsRequest(16|32), h.last(procAllStats))
}

func TestLoadMeterSparesAGuestWithABlockPull(t *testing.T) {
	for job, want := range map[string]struct {
		groups  uint32
		problem string
	}{"pull": {16, problemPull}, "copy": {16 | 32, problemBusy}} {
		h := newMeteredHost(t)
		h.add(1, "running", "<blockjobs><blockjob name='job' type='"+job+"'/></blockjobs>", "<devices><disk/></devices>")
		h.set(procAllStats, statsAnswer(statsCounter("block.count", 1)))
		all, err := h.meter(time.Minute).Read(ctx, h.observer)
		require.NoError(t, err)
		assert.Equal(t, statsRequest(want.groups), h.last(procAllStats), job)
		assert.Equal(t, want.problem, all[meteredUUID(1)].Problem)
	}
}

func TestLoadMeterOmitsAGuestThatHasJustEnded(t *testing.T) {
	h := newMeteredHost(t)
	h.add(1, "running", "", "")
	h.set(procAllStats, xdr(uint32(0)))
	all, err := h.meter(time.Minute).Read(ctx, h.observer)
	require.NoError(t, err)
	assert.Empty(t, all)
}

func TestLoadMeterDoesNotStartLibvirt(t *testing.T) {
	h := newMeteredHost(t)
	_, err := h.meter(time.Minute).Read(ctx, h.observer)
	require.NoError(t, err, "no guest runs")

	h = newMeteredHost(t)
	h.add(1, "running", "", "")
	require.NoError(t, os.Remove(filepath.Join(h.dir, "../libvirtd.pid")))
	all, err := h.meter(time.Minute).Read(ctx, h.observer)
	require.ErrorContains(t, err, "libvirt is not running")
	assert.Equal(t, problemUnasked, all[meteredUUID(1)].Problem)
	assert.Equal(t, new(int64(20)), all[meteredUUID(1)].CPU, "the kernel still answers")
	assert.Zero(t, h.last(procAuthList))
}

// hangFirst makes some queries wait until release is called, and counts all of them.
func (h meteredHost) hangFirst(hung int32) (queries *atomic.Int32, release func()) {
	queries = &atomic.Int32{}
	released := make(chan struct{})
	h.set(procAllStats, func() []byte {
		if queries.Add(1) <= hung {
			<-released
		}
		return statsAnswer(statsCounter("cpu.time", 1))
	})
	return queries, func() { close(released) }
}

// awaitProblems samples until the guests have these problems, in any order.
func (h meteredHost) awaitProblems(m *LoadMeter, want ...string) {
	h.t.Helper()
	require.EventuallyWithT(h.t, func(t *assert.CollectT) {
		all, _ := m.Read(ctx, h.observer)
		var problems []string
		for c := range maps.Values(all) {
			problems = append(problems, c.Problem)
		}
		assert.ElementsMatch(t, want, problems)
	}, time.Minute, time.Millisecond)
}

func TestLoadMeterWaitsOnceForAHungGuest(t *testing.T) {
	h := newMeteredHost(t)
	for n := 1; n <= 3; n++ {
		h.add(n, "running", "", "")
	}
	queries, release := h.hangFirst(1)
	m := h.meter(300 * time.Millisecond)
	h.awaitProblems(m, problemHung, "", "")
	require.Eventually(t, func() bool {
		m.mu.Lock()
		defer m.mu.Unlock()
		if m.readers > 1 {
			return false
		}
		m.patience = time.Hour // the test would not end if a sample waited for the hung guest again
		return true
	}, time.Minute, time.Millisecond)

	before := queries.Load()
	h.awaitProblems(m, problemHung, "", "")
	assert.Equal(t, before+2, queries.Load())
	release()
	h.awaitProblems(m, "", "", "")
}

func TestLoadMeterOccupiesFewWorkersOfABlockedLibvirt(t *testing.T) {
	h := newMeteredHost(t)
	for n := 1; n <= maxReaders+1; n++ {
		h.add(n, "running", "", "")
	}
	queries, release := h.hangFirst(100)
	defer release()
	m := h.meter(300 * time.Millisecond)
	h.awaitProblems(m, append(slices.Repeat([]string{problemHung}, maxReaders), problemUnasked)...)
	all, err := m.Read(ctx, h.observer)
	require.ErrorContains(t, err, "libvirt timed out")
	assert.LessOrEqual(t, queries.Load(), int32(maxReaders))
	for _, c := range all {
		assert.NotContains(t, []*int64{c.CPU, c.Memory}, (*int64)(nil), c.Name)
	}
}

func TestLoadMeterDoesNotAskAboutHaltedGuests(t *testing.T) {
	h := newMeteredHost(t)
	for n := 1; n <= 21; n++ {
		h.add(n, "running", "", "")
	}
	for n := 2; n <= 20; n++ {
		h.kernel(fmt.Sprint(n, "/stat"), "1 (qemu) T"+strings.Repeat(" 1", 20))
	}
	h.kernel("21/cgroup", "0::/frozen\n")
	h.kernel("../sys/fs/cgroup/frozen/cgroup.events", "populated 1\nfrozen 1\n")
	queries, _ := h.hangFirst(0)
	h.awaitProblems(h.meter(time.Minute), append(slices.Repeat([]string{problemHalted}, 20), "")...)
	assert.EqualValues(t, 1, queries.Load())
}

func TestLoadMeterAsksOneSuspectAtATime(t *testing.T) {
	const suspects = 20
	for name, hang := range map[string]func(h meteredHost, process string){
		"hung LUN": func(h meteredHost, _ string) {
			h.kernel("../sys/dev/block/1:3/stat", "5 0 0 0 7 0 0 0 2 0 0 0 0 0 0 0 0\n") // /dev/null has these numbers
		},
		"in the kernel": func(h meteredHost, process string) { h.kernel(process+"/stat", "1 (qemu) D"+strings.Repeat(" 1", 20)) },
		"global lock":   func(h meteredHost, process string) { h.kernel(process+"/wchan", "futex_wait_queue") },
	} {
		t.Run(name, func(t *testing.T) {
			h := newMeteredHost(t)
			for n := 2; n <= 1+suspects; n++ {
				h.add(n, "running", "", "<devices><disk><source dev='/dev/null'/></disk></devices>")
				h.kernel(fmt.Sprintf("%d/task/%[1]d/schedstat", n), "1 1 1\n")
				hang(h, strconv.Itoa(n))
			}
			queries, release := h.hangFirst(1)
			defer release()
			m := h.meter(300 * time.Millisecond)
			problems := append(slices.Repeat([]string{problemSuspect}, suspects-1), problemHung)
			h.awaitProblems(m, problems...)
			require.Eventually(t, func() bool { return queries.Load() == 1 }, time.Minute, time.Millisecond)

			h.add(1, "running", "", "")
			h.awaitProblems(m, append(problems, "")...)
		})
	}
}

func TestLoadMeterKeepsItsLastReadersForActiveGuests(t *testing.T) {
	const hung = 20
	h := newMeteredHost(t)
	for n := 2; n <= 1+hung; n++ {
		h.add(n, "running", "", "")
		h.kernel(fmt.Sprintf("%d/task/%[1]d/schedstat", n), "1 1 1\n")
	}
	queries, release := h.hangFirst(parallelReaders)
	defer release()
	m := h.meter(time.Hour)
	problems := append(slices.Repeat([]string{problemIdle}, hung-parallelReaders), slices.Repeat([]string{problemHung}, parallelReaders)...)
	go func() { _, _ = m.measure(ctx, h.observer) }() // unlike Read, it does not keep later samples waiting
	require.Eventually(t, func() bool { return queries.Load() == parallelReaders }, time.Minute, time.Millisecond)

	h.add(1, "running", "", "")
	h.awaitProblems(m, append(problems, "")...)
}

func TestLoadMeterReadsSuspectsThatAreOnlySlow(t *testing.T) {
	h := newMeteredHost(t)
	h.kernel("../sys/dev/block/1:3/stat", "5 0 0 0 7 0 0 0 2 0 0 0 0 0 0 0 0\n")
	for n := 1; n <= 8; n++ {
		h.add(n, "running", "", "<devices><disk device='cdrom'><source dev='/dev/null'/></disk></devices>")
	}
	queries, _ := h.hangFirst(0)
	h.awaitProblems(h.meter(time.Minute), make([]string, 8)...)
	assert.EqualValues(t, 8, queries.Load())
}
