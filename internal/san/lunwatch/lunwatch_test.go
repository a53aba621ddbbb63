package lunwatch

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/san/lvm"
)

// host has one VG on /dev/sdb, which is a file.
type host struct {
	*Watch
	t        *testing.T
	device   string
	member   lvm.Member
	listings int
	uptime   atomic.Int64
}

func newHost(t *testing.T) *host {
	root := t.TempDir()
	h := &host{t: t, device: root + "/dev/sdb", member: lvm.Member{UUID: "pv", Device: "/dev/sdb"}}
	h.Watch = &Watch{
		Root: root, Sys: root + "/sys",
		VGs:    func() []lvm.VG { return []lvm.VG{{Name: "vg", UUID: "id"}} },
		Uptime: func() time.Duration { return time.Duration(h.uptime.Load()) },
		Members: func(context.Context, string) ([]lvm.Member, error) {
			h.listings++
			return []lvm.Member{h.member}, nil
		},
	}
	h.write("/dev/sdb", string(make([]byte, 4096)))
	require.Equal(t, Works, h.pass())
	return h
}

func (h *host) write(path, content string) {
	require.NoError(h.t, os.MkdirAll(filepath.Dir(h.Root+path), 0o700))
	require.NoError(h.t, os.WriteFile(h.Root+path, []byte(content), 0o600))
}

func (h *host) pass() Condition {
	h.Pass(h.t.Context())
	return h.LUNs()[0].Condition
}

func volumeOn(device string) model.Volume {
	return model.Volume{VG: "vg", LV: "lv", Segments: []model.Segment{{Devices: device + "(0)"}}}
}

func TestWorkingLUNsAreListedOnce(t *testing.T) {
	h := newHost(t)
	h.pass()
	h.pass()
	assert.Equal(t, 1, h.listings)
	assert.Empty(t, h.Problems("kvm-a"))
}

func TestAbsentLUNFailsOnlyAVolumeThatCannotBeRead(t *testing.T) {
	h := newHost(t)
	require.NoError(t, os.Remove(h.device))
	h.member.Device = ""
	require.Eventually(t, func() bool { return h.pass() == Missing }, time.Minute, time.Millisecond)

	for _, device := range []string{"/dev/sdb", "[unknown]"} { // listed before and after the fault
		require.Error(t, h.CheckVolume(volumeOn(device), false))
	}
	require.NoError(t, h.CheckVolume(volumeOn("/dev/sdb1"), true))
	assert.Empty(t, h.Problems("kvm-a"), "the loss of a whole VG has its own alarm")

	h.write("/dev/mapper/vg-lv", string(make([]byte, 4096)))
	assert.False(t, h.HasFailed(t.Context(), volumeOn("[unknown]"), true))
	h.write("/dev/mapper/vg-lv", "")
	assert.Eventually(t, func() bool { return h.HasFailed(t.Context(), volumeOn("[unknown]"), true) }, time.Minute, time.Millisecond)
}

func TestReadOnlyLUNAffectsOnlyWriters(t *testing.T) {
	h := newHost(t)
	h.write("/sys/class/block/sdb/ro", "1\n")
	require.Equal(t, ReadOnly, h.pass())
	v := volumeOn("/dev/sdb")
	require.NoError(t, h.CheckVolume(v, false))
	require.Error(t, h.CheckVolume(v, true))
	assert.False(t, h.HasFailed(t.Context(), v, false))
	assert.True(t, h.HasFailed(t.Context(), v, true))
}

func TestHangingLUNIsNoFailureAndRunsNoLVM(t *testing.T) {
	h := newHost(t)
	require.NoError(t, os.Remove(h.device))
	require.NoError(t, syscall.Mkfifo(h.device, 0o600)) // opening it blocks
	t.Cleanup(func() {
		f, err := os.OpenFile(h.device, os.O_RDWR, 0)
		require.NoError(t, err)
		require.NoError(t, f.Close())
	})
	require.Equal(t, Works, h.pass())

	h.uptime.Add(int64(hangAfter))
	h.VGs = func() []lvm.VG { return []lvm.VG{{Name: "vg", UUID: "id", MissingPVs: 1}} }
	require.Equal(t, Hanging, h.pass())
	assert.Equal(t, 1, h.listings)
	require.Error(t, h.CheckVolume(volumeOn("/dev/sdb"), false))
	assert.False(t, h.HasFailed(t.Context(), volumeOn("/dev/sdb"), true))
}

func TestMissedGrowthAffectsOnlyVolumesBeyondTheEnd(t *testing.T) {
	const extent = 4 << 20
	h := newHost(t)
	h.VGs = func() []lvm.VG { return []lvm.VG{{Name: "vg", UUID: "id", ExtentSize: extent}} }
	resize := func(extents int64) {
		h.member.PVSize = lvm.PVSize{Start: extent, End: 200 * extent, DeviceSize: extents * extent}
		h.write("/sys/class/block/sdb/size", fmt.Sprintln(extents*extent/512))
		h.pass()
	}
	volume := func(devices string, extents int64) model.Volume {
		return model.Volume{VG: "vg", LV: "lv", Segments: []model.Segment{{Devices: devices, Size: extents * extent}}}
	}

	resize(100)
	problems := h.Problems("kvm-a")
	require.Len(t, problems, 1)
	assert.Regexp(t, `old size of LUN /dev/sdb .* smaller .*'virtlvm vg grow vg'`, alarm.Text(problems[0].On("kvm-a")))
	assert.Len(t, h.Degraded(), 1)
	assert.Empty(t, h.Unusable())
	require.NoError(t, h.CheckVolume(volume("/dev/sdb(89)", 10), true))
	require.NoError(t, h.CheckVolume(volume("/dev/sdc(150),/dev/sdb(89)", 20), true))
	require.ErrorContains(t, h.CheckVolume(volume("/dev/sdb(90)", 10), false), "vg grow vg")

	listings := h.listings
	h.pass()
	assert.Equal(t, listings, h.listings)

	resize(200)
	assert.Empty(t, h.Problems("kvm-a"))
	require.NoError(t, h.CheckVolume(volume("/dev/sdb(90)", 10), false))
}
