package rpc

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/run/runtest"
)

const (
	procCreate      = 9
	procLookupName  = 23
	procPoolRefresh = 83
	procPoolLookup  = 84
	procPoolXML     = 88
	procPoolVolumes = 282
)

func writeRunFile(t *testing.T, dir, name, content string) {
	t.Helper()
	path := filepath.Join(dir, name)
	require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
	require.NoError(t, os.WriteFile(path, []byte(content), 0o600))
}

// storageHost fakes a running daemon that serves the pool "san".
func storageHost(t *testing.T, daemon string) (*fakeLibvirt, *runtest.Fake, *Storage) {
	dir := newFake(t).dir + "/libvirt"
	writeRunFile(t, dir, "storage/driver.pid", "7")
	writeRunFile(t, dir, "../"+daemon+".pid", strconv.Itoa(os.Getpid()))
	f, runner := newFakeIn(t, dir, "libvirt-sock", "virtstoraged-sock"), runtest.New(t)
	f.set(procPoolLookup, xdr("san", [16]byte{}))
	s := NewStorage(dir, runner, slog.New(slog.DiscardHandler))
	s.workers.interval = time.Hour
	return f, runner, s
}

func TestStorageActivatesAStoppedPool(t *testing.T) {
	for daemon, socket := range map[string]string{"libvirtd": "libvirt-sock", "virtstoraged": "virtstoraged-sock"} {
		f, runner, s := storageHost(t, daemon)
		f.set(procPoolVolumes, libvirtError{55, "storage pool 'san' is not active"})
		_, active, err := s.Volumes(t.Context(), "san")
		require.NoError(t, err)
		assert.False(t, active)
		assert.Equal(t, socket, f.last(procOpen).socket)
		assert.Contains(t, string(f.last(procOpen).args), "storage:///system")

		f.set(procPoolXML, xdr("<pool/>"))
		runner.ExpectLine("systemctl kill --kill-who=main --signal=HUP " + daemon + ".service")
		require.NoError(t, s.Activate(t.Context(), []string{"san"}))
		state, err := os.ReadFile(f.dir + "/storage/san.xml")
		require.NoError(t, err)
		assert.Equal(t, "<poolstate><pool/></poolstate>", string(state))

		f.set(procPoolVolumes, xdr(uint32(1), "san", "vm1", "key", uint32(1)))
		names, active, err := s.Volumes(t.Context(), "san")
		require.NoError(t, err)
		assert.True(t, active)
		assert.Equal(t, []string{"vm1"}, names)
	}
}

func (f *fakeLibvirt) block(proc uint32) (resume func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.hang, f.hangOn = make(chan struct{}), proc
	return func() { close(f.hang) }
}

func TestRefreshHasADeadline(t *testing.T) {
	f, _, s := storageHost(t, "libvirtd")
	defer f.block(procPoolRefresh)()
	s.virt.o.Timeout = 20 * time.Millisecond
	assert.ErrorContains(t, s.Refresh(t.Context(), "san"), `cannot refresh storage pool "san"`)
}

func TestWorkersGrowOnlyWhileExhausted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const admin = "virt-admin --connect libvirtd:///system server-threadpool-"
		runner := runtest.New(t)
		w := &workers{runner: runner, log: slog.New(slog.DiscardHandler), interval: time.Second}
		w.reserve(t.Context())()
		for _, depth := range []string{"0", "11"} {
			runner.ExpectLine(admin + "info libvirtd").Stdout("minWorkers : 5\nmaxWorkers : 20\nnWorkers : 20\njobQueueDepth : " + depth + "\n\n")
		}
		runner.ExpectLine(admin + "set libvirtd --min-workers 31 --max-workers 31")
		done := w.reserve(t.Context())
		time.Sleep(2500 * time.Millisecond)
		assert.Zero(t, runner.Pending())
		runner.ExpectLine(admin + "set libvirtd --min-workers 5 --max-workers 20")
		done()
		synctest.Wait()
		assert.Zero(t, runner.Pending())
	})
}

func TestActivationsAreChildrenOfTheDriver(t *testing.T) {
	_, _, s := storageHost(t, "libvirtd")
	proc := fstest.MapFS{}
	for name, text := range map[string]string{
		"7/comm": "libvirtd\n", "7/task/7/children": "10 11 ", "7/task/8/children": "12 13 14 ",
		"10/cmdline": "/sbin/vgchange\x00-aly\x00vg\x00",
		"11/cmdline": "/sbin/vgchange\x00-aln\x00vg\x00",
		"12/cmdline": "lvcreate\x00--name\x00new\x00-L\x008K\x00vg\x00--yes\x00",
		"13/cmdline": "lvcreate\x00--name\x00snap\x00-L\x008K\x00-s\x00/dev/vg/base\x00",
		"20/cmdline": "vgchange\x00-aly\x00manual\x00",
	} {
		proc[name] = &fstest.MapFile{Data: []byte(text)}
	}
	assert.Equal(t, []Activation{{10, "vg", ""}, {12, "vg", "new"}, {13, "vg", "snap"}}, s.Activations(proc))
	proc["7/comm"].Data = []byte("bash\n")
	assert.Empty(t, s.Activations(proc), "the PID was reused")
}

func TestAutostartIsPostponedUntilLibvirtdResponds(t *testing.T) {
	f, _, s := storageHost(t, "libvirtd")
	writeRunFile(t, f.dir, "qemu/autostarted", "")
	writeRunFile(t, f.dir, "vm1.xml", "")
	f.set(procLookupName, xdr("vm1", [16]byte{}, uint32(0)))
	f.set(procGetState, xdr(uint32(5), uint32(6))) // shut off, failed
	a := &Autostarts{Virt: New(Options{Dir: f.dir, Timeout: time.Minute}), Links: f.dir, Log: s.workers.log}
	assert.False(t, a.Postpone(t.Context(), "vm1"))

	resume := f.block(procAuthList)
	short, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	assert.True(t, a.Postpone(short, "vm1"))
	assert.False(t, a.Postpone(short, "manual"))
	resume()
	assert.Eventually(t, func() bool { return f.last(procCreate).proc == procCreate }, time.Minute, time.Millisecond)
}
