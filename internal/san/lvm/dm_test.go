package lvm_test

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/run/runtest"
	"virtlvm/internal/san/lvm"
)

const lv1UUID = "LVM-rzVnFwxSeB09tdZB0lXEewJKuzIwlU8MpZpgZLWPLZVNSvXjulgkWGXL6f9HgcwX"

func sysfs(t *testing.T, devices map[string]map[string]string) string {
	t.Helper()
	root := t.TempDir()
	for kernel, attrs := range devices {
		dir := filepath.Join(root, "block", kernel, "dm")
		require.NoError(t, os.MkdirAll(dir, 0o755))
		for name, content := range attrs {
			require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600))
		}
	}
	return root
}

func TestDevices(t *testing.T) {
	root := sysfs(t, map[string]map[string]string{
		"dm-0":  {"name": "vg_san-lv1\n", "uuid": lv1UUID + "\n"},
		"dm-12": {"name": "vg_san-tp-tpool\n", "uuid": "LVM-x-tpool\n"},
		"dm-3":  {"name": "mpatha\n", "uuid": "mpath-360000\n"},
		"dm-4":  {"name": "by hand\n", "uuid": "\n"},
		"sda":   {"name": "x\n", "uuid": "y\n"},
	})
	devices, err := lvm.New(runtest.New(t), root).Devices()
	require.NoError(t, err)
	assert.Equal(t, map[string]lvm.Device{
		lv1UUID:        {Name: "vg_san-lv1", UUID: lv1UUID, Kernel: "dm-0"},
		"LVM-x-tpool":  {Name: "vg_san-tp-tpool", UUID: "LVM-x-tpool", Kernel: "dm-12"},
		"mpath-360000": {Name: "mpatha", UUID: "mpath-360000", Kernel: "dm-3"},
	}, devices)
}

func TestDevicesUnknown(t *testing.T) {
	_, err := lvm.New(runtest.New(t), filepath.Join(t.TempDir(), "absent")).Devices()
	require.ErrorContains(t, err, "cannot list block devices")

	// An unreadable device is not treated as absent.
	root := sysfs(t, map[string]map[string]string{"dm-0": {"name": "x\n"}})
	_, err = lvm.New(runtest.New(t), root).Devices()
	require.ErrorContains(t, err, "cannot read device dm-0")

	// During creation, the disk appears shortly before its device-mapper attributes.
	require.NoError(t, os.RemoveAll(filepath.Join(root, "block", "dm-0", "dm")))
	devices, err := lvm.New(runtest.New(t), root).Devices()
	require.NoError(t, err)
	assert.Empty(t, devices)

	// Removed after the listing.
	require.NoError(t, os.RemoveAll(filepath.Join(root, "block", "dm-0")))
	require.NoError(t, os.Symlink("nowhere", filepath.Join(root, "block", "dm-0")))
	devices, err = lvm.New(runtest.New(t), root).Devices()
	require.NoError(t, err)
	assert.Empty(t, devices)
}

func TestDevicesOmitsThoseInTransition(t *testing.T) {
	// Reading these files fails with EIO and EINVAL, as reading the attributes of such a device does.
	for _, failing := range []string{"/proc/self/mem", "/proc/self/ns/mnt"} {
		root := sysfs(t, map[string]map[string]string{
			"dm-0": {"name": "vg_san-lv1\n", "uuid": lv1UUID + "\n"},
			"dm-1": {"name": "vg_san-lv2\n"},
		})
		require.NoError(t, os.Symlink(failing, filepath.Join(root, "block", "dm-1", "dm", "uuid")))
		devices, err := lvm.New(runtest.New(t), root).Devices()
		require.NoError(t, err, failing)
		assert.Equal(t, map[string]lvm.Device{lv1UUID: {Name: "vg_san-lv1", UUID: lv1UUID, Kernel: "dm-0"}}, devices)
	}
}

func TestOpenCounts(t *testing.T) {
	const line = "dmsetup info -c --noheadings --separator : -o open,uuid"
	tests := map[string]struct {
		out  string
		want map[string]int
		err  bool
	}{
		"some":       {out: "0:LVM-a\n1:" + lv1UUID + "\n2:CRYPT-LUKS2-x:y\n3:\n", want: map[string]int{"LVM-a": 0, lv1UUID: 1, "CRYPT-LUKS2-x:y": 2}},
		"none":       {out: "No devices found\n", want: map[string]int{}},
		"empty":      {out: "", want: map[string]int{}},
		"no number":  {out: "x:LVM-a\n", err: true},
		"negative":   {out: "-1:LVM-a\n", err: true},
		"one column": {out: "5\n", err: true},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			f := runtest.New(t)
			f.ExpectLine(line).Stdout(tt.out)
			counts, err := lvm.New(f, t.TempDir()+"/sys").OpenCounts(context.Background())
			if tt.err {
				require.ErrorContains(t, err, "cannot parse the output of dmsetup info")
				assert.Equal(t, api.KindInternal, api.KindOf(err))
				return
			}
			require.NoError(t, err)
			assert.Equal(t, tt.want, counts)
		})
	}
	f := runtest.New(t)
	f.ExpectLine(line).Exit(1).Stderr("Failure to communicate with kernel device-mapper driver.\nCommand failed.\n")
	_, err := lvm.New(f, t.TempDir()+"/sys").OpenCounts(context.Background())
	require.ErrorContains(t, err, "cannot run dmsetup")
}

// A device for which the kernel does not answer must not count as closed.
func TestOpenCountsWithoutAnAnswerOfTheKernel(t *testing.T) {
	root := t.TempDir()
	files := map[string]string{"dev/mapper/control": "", "sys/block/dm-0/dm/uuid": lv1UUID, "sys/block/dm-0/dm/name": "vg_san-lv1"}
	for path, content := range files {
		require.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(root, path)), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(root, path), []byte(content), 0o600))
	}
	f := runtest.New(t)
	f.ExpectLine("dmsetup info -c --noheadings --separator : -o open,uuid").Stdout("1:" + lv1UUID + "\n")
	counts, err := lvm.New(f, root+"/sys").OpenCounts(t.Context())
	require.NoError(t, err)
	assert.Equal(t, map[string]int{lv1UUID: 1}, counts)
}

func TestTable(t *testing.T) {
	tests := map[string]struct {
		out  string
		want lvm.Table
		err  bool
	}{
		"linear":   {out: "0 65536 linear 8:16 2048\n", want: lvm.Table{"linear"}},
		"segments": {out: "0 65536 linear 8:16 2048\n65536 8192 striped 2 128 8:16 0 8:32 0\n", want: lvm.Table{"linear", "striped"}},
		"error":    {out: "0 65536 error \n", want: lvm.Table{"error"}},
		"none":     {out: "\n", want: nil},
		"named":    {out: "vg-lv: 0 65536 linear 8:16 2048\n", err: true},
		"garbage":  {out: "what?\n", err: true},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			f := runtest.New(t)
			f.ExpectLine("dmsetup table vg-lv").Stdout(tt.out)
			table, err := lvm.New(f, "/sys").Table(context.Background(), "vg-lv")
			if tt.err {
				require.ErrorContains(t, err, "cannot parse the output of dmsetup table")
				return
			}
			require.NoError(t, err)
			assert.Equal(t, tt.want, table)
		})
	}
	f := runtest.New(t)
	f.ExpectLine("dmsetup table vg-lv").Exit(1).Stderr("device-mapper: table ioctl on vg-lv  failed: No such device or address\nCommand failed.\n")
	_, err := lvm.New(f, "/sys").Table(context.Background(), "vg-lv")
	require.Error(t, err)

	assert.True(t, lvm.Table{"error", "error"}.All(lvm.TargetError))
	assert.False(t, lvm.Table{"error", "linear"}.All(lvm.TargetError))
	assert.False(t, lvm.Table(nil).All(lvm.TargetLinear), "no table is none of these")
}
