package lun

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/run"
)

// machine answers lsblk, and records all other programs.
type machine struct {
	devices []blockDevice
	ran     []string
}

func (m *machine) Run(_ context.Context, cmd run.Cmd) (run.Result, error) {
	if cmd.Name != "lsblk" {
		m.ran = append(m.ran, strings.Join(cmd.Argv(), " "))
	}
	out, err := json.Marshal(map[string]any{"blockdevices": m.devices})
	return run.Result{Stdout: out}, err
}

func newMachine(t *testing.T) (*machine, Host) {
	t.Helper()
	m := &machine{}
	h := Host{Runner: m, Root: t.TempDir()}
	for _, name := range []string{"sda", "sdb", "sdc", "vda", "vdb", "vdc"} {
		m.devices = append(m.devices, blockDevice{Name: "/dev/" + name, Kernel: "/dev/" + name, Type: "disk", Size: 1 << 30})
	}
	m.devices = append(m.devices, blockDevice{Name: "/dev/mapper/mpatha", Kernel: "/dev/dm-0", Parent: "/dev/sda", Type: "mpath", Size: 1 << 30})
	for name, value := range map[string]string{
		"sda/device/wwid": "naa.600a", "sdb/device/wwid": "naa.600a", "dm-0/dm/uuid": "mpath-3600a", "sdc/device/wwid": "naa.600c",
		"vda/serial": "same", "vdb/serial": "same", "vdc/serial": "LUN1", "sdb/device/rescan": "", "dm-0/slaves/sda": "", "dm-0/slaves/sdb": "",
	} {
		path := filepath.Join(h.Root, "sys/class/block", name)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o755))
		require.NoError(t, os.WriteFile(path, []byte(value+"\n"), 0o600))
	}
	return m, h
}

func TestFind(t *testing.T) {
	_, h := newMachine(t)
	for device, want := range map[string][2]string{
		"3600A": {"/dev/mapper/mpatha", "3600a"}, "/dev/dm-0": {"/dev/mapper/mpatha", "3600a"}, "3600c": {"/dev/sdc", "3600c"},
		"LUN1": {"/dev/vdc", "LUN1"}, "/dev/vdb": {"/dev/vdb", ""}, "same": {}, "": {}, "/dev/sdx": {},
	} {
		d, err := h.Find(t.Context(), device)
		assert.Equal(t, want, [2]string{d.Path, d.WWID}, device)
		assert.Equal(t, want[0] == "", err != nil, device)
	}
	_, err := h.Find(t.Context(), "")
	require.ErrorContains(t, err, "no device was given")
}

func TestMapGrowsOnlyWithAllPaths(t *testing.T) {
	m, h := newMachine(t)
	d, err := h.Find(t.Context(), "3600a")
	require.NoError(t, err)
	require.NoError(t, h.Resize(t.Context(), d))
	assert.Equal(t, "1", h.attribute("sdb", "device/rescan"))
	m.devices[0].Size *= 2
	require.ErrorContains(t, h.Resize(t.Context(), d), "differ in size")
	m.devices[1].Size *= 2
	require.NoError(t, h.Resize(t.Context(), d))
	assert.Equal(t, []string{"multipathd resize map mpatha"}, m.ran)
}

func TestLUNWithoutAMapNamesTheCommand(t *testing.T) {
	m, h := newMachine(t)
	m.devices = m.devices[:2]
	m.devices[0].WWN, m.devices[1].WWN = "0x600a", "0x600a"
	require.ErrorContains(t, h.RequireBlank(t.Context(), []string{"/dev/sda"}, false), "multipath -a 3600a")
}

func TestNVMePaths(t *testing.T) {
	sysfs := fstest.MapFS{}
	for name, value := range map[string]string{
		"nvme0/state": "live", "nvme0/nvme1c0n2/ana_state": "non-optimized", "nvme0/nvme1c0n12/ana_state": "optimized",
		"nvme1/state": "connecting", "nvme1/nvme1c1n2/ana_state": "optimized", "nvme2/state": "live", "nvme2/nvme1c2n2/ana_state": "inaccessible",
	} {
		sysfs["block/nvme1n2/device/"+name] = &fstest.MapFile{Data: []byte(value + "\n")}
	}
	assert.Equal(t, "[{nvme1c0n2 live 7} {nvme1c1n2 connecting 7} {nvme1c2n2 inaccessible 7}]", fmt.Sprint(NVMePaths(sysfs, "/dev/nvme1n2", 7)))
	assert.Empty(t, NVMePaths(sysfs, "/dev/sda", 7))
}
