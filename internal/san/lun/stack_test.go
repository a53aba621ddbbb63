package lun

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"virtlvm/internal/api"
)

// stackOf returns a host with a multipath LUN that has a partition, a local disk with two partitions, and a volume on one.
// The minor number of a device is its position.
func stackOf(t *testing.T) Stack {
	root := t.TempDir()
	for minor, device := range []struct {
		directory  string
		attributes map[string]string
	}{
		{"sda", map[string]string{"device/wwid": "naa.600a", "holders/dm-0": "", "stat": "0 0 0 0 0 0 8 0"}},
		{"dm-0", map[string]string{
			"dm/uuid": "mpath-3600a", "slaves/sda": "", "holders/dm-1": "", "stat": " 1 0 9 0 2 0 8 0 0 0 0 1 0 16 0",
		}},
		{"dm-1", map[string]string{"dm/uuid": "part1-mpath-3600a", "slaves/dm-0": ""}},
		{"vdb", nil},
		{"vdb/vdb1", map[string]string{"partition": "1"}},
		{"vdb/vdb2", map[string]string{"partition": "2", "holders/dm-2": ""}},
		{"dm-2", map[string]string{"dm/uuid": "LVM-abc", "dm/name": "local-lv", "slaves/vdb2": ""}},
	} {
		write := func(name, value string) {
			path := filepath.Join(root, "sys/devices", device.directory, name)
			require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
			require.NoError(t, os.WriteFile(path, []byte(value+"\n"), 0o600))
		}
		write("dev", fmt.Sprint("8:", minor))
		write("size", "2048")
		for name, value := range device.attributes {
			write(name, value)
		}
		require.NoError(t, os.MkdirAll(root+"/sys/class/block", 0o700))
		require.NoError(t, os.Symlink("../../devices/"+device.directory, root+"/sys/class/block/"+filepath.Base(device.directory)))
	}
	stack, err := Host{Root: root}.Stack("kvm-a")
	require.NoError(t, err)
	return stack
}

func TestStack(t *testing.T) {
	stack := stackOf(t)
	const disk = "local:kvm-a:vdb"
	for minor, want := range []struct {
		id    string
		below []string
		usage Usage
	}{
		{"3600a", nil, Usage{Written: 24}},
		{"3600a", nil, Usage{Written: 24}},
		{"3600a-part1", []string{"3600a"}, Usage{}},
		{disk, nil, Usage{}},
		{disk + "-part1", []string{disk}, Usage{}},
		{disk + "-part2", []string{disk}, Usage{Claim: "is part of the device local-lv"}},
		{"LVM-abc", []string{disk + "-part2", disk}, Usage{}},
	} {
		identity, err := stack.Identify(unix.Mkdev(8, uint32(minor)), "/dev/node")
		require.NoError(t, err)
		assert.Equal(t, api.DeviceIdentity{ID: want.id, Below: want.below, Size: 1 << 20}, identity)
		usage, err := stack.Usage(identity)
		require.NoError(t, err)
		assert.Equal(t, want.usage, usage, want.id)
	}

	_, err := stack.Identify(unix.Mkdev(9, 0), "/dev/md0")
	assert.ErrorContains(t, err, "cannot identify /dev/md0")
}
