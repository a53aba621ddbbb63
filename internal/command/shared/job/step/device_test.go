package step

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"virtlvm/internal/base/model"
)

func TestIdentify(t *testing.T) {
	b := blockDevices{t.TempDir()}
	dir := filepath.Join(b.sysfs, "dev/block/253:300/dm")
	require.NoError(t, os.MkdirAll(dir, 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "uuid"), []byte("LVM-ab\n"), 0o600))
	identify := func(mode, minor uint32, uuid string) error {
		return b.identify(&unix.Stat_t{Mode: mode, Rdev: unix.Mkdev(253, minor)}, "dev", uuid)
	}
	require.NoError(t, identify(unix.S_IFBLK, 300, "LVM-ab"))
	require.ErrorContains(t, identify(unix.S_IFBLK, 300, "LVM-a"), "different volume")
	require.ErrorContains(t, identify(unix.S_IFBLK, 300, ""), "different volume")
	require.ErrorContains(t, identify(unix.S_IFBLK, 301, "LVM-ab"), "cannot read the device-mapper UUID")
	require.ErrorContains(t, identify(unix.S_IFCHR, 300, "LVM-ab"), "not a block device")
}

func TestStepsRefuseFiles(t *testing.T) {
	dir := t.TempDir()
	file, missing := filepath.Join(dir, "file"), filepath.Join(dir, "missing")
	require.NoError(t, os.WriteFile(file, []byte("data"), 0o600))
	for path, want := range map[string]string{file: "not a block device", missing: "no such file"} {
		for _, argv := range [][]string{ZeroSteps(path, "U", 0, 4, 0, true)[0].Argv, commandLine("same", same{{path, "U"}})} {
			code, stdout, stderr := runStep(t.Context(), Host{Devices: blockDevices{dir}}, argv)
			assert.Equal(t, 1, code)
			assert.Empty(t, stdout)
			assert.Contains(t, stderr, want)
		}
	}
	assert.NoFileExists(t, missing)
}

func TestSameChecksEveryVolume(t *testing.T) {
	a := model.Volume{ID: model.VolumeID{VG: "a-b", LV: "c-d"}, VG: "vg", LV: "a"}
	b := model.Volume{ID: model.VolumeID{VG: "a-b", LV: "e-f"}, VG: "vg", LV: "b"}
	for fail, want := range map[string]int{"": 0, "/dev/vg/a LVM-abcd": 1, "/dev/vg/b LVM-abef": 1} {
		code, _, _ := runStep(t.Context(), Host{Devices: &fakeDevice{fail: fail}}, SameStep(a, b))
		assert.Equal(t, want, code, fail)
	}
}
