package locking

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

func prepareWith(h *cluster.Host, content string) api.HookVerdict {
	call := hookCall(h, "prepare")
	call.XML = []byte(cluster.VM1With(content))
	return h.Engine().Hook(ctx, call)
}

func qcow2Drive(kind, source string) string {
	return "<devices><disk type='" + kind + "'><driver type='qcow2'/><source " + source + "/><target dev='vda'/></disk></devices>"
}

// The hook and adoption take the same locks.
func TestDeviceLocks(t *testing.T) {
	suite.Ordinary(t)
	for name, tt := range map[string]struct{ xml, modes string }{
		"nvdimm":    {"<devices><memory model='nvdimm'><source><path>/dev/vg_san/x</path></source></memory></devices>", "ex un"},
		"tpm":       {"<devices><tpm><backend type='emulator'><source type='file' path='/dev/vg_san/x'/></backend></tpm></devices>", "ex un"},
		"transient": {"<devices><disk><source file='/dev/vg_san/x'/><transient shareBacking='yes'/></disk></devices>", "sh un"},
		"qemu argument": {
			"<commandline xmlns='http://libvirt.org/schemas/domain/qemu/1.0'><arg value='-drive'/><arg value='file=/dev/vg_san/x,format=qcow2'/>" +
				"</commandline>", "ex sh",
		},
		"optional":         {qcow2Drive("block", "dev='/dev/vg_san/gone' startupPolicy='optional'"), "un un"},
		"requisite":        {qcow2Drive("block", "dev='/dev/vg_san/gone' startupPolicy='requisite'"), "un un"},
		"relative path":    {qcow2Drive("file", "file='seed.iso'"), "un un"},
		"undefined pool":   {qcow2Drive("volume", "pool='isos' volume='x.iso'"), "un un"},
		"unknown type":     {qcow2Drive("future", "name='x'"), "un un"},
		"unmanaged volume": {qcow2Drive("block", "dev='/dev/vg_plain/x'"), "un un"},
		"unmanaged layer":  {qcow2Drive("block", "dev='/dev/mapper/some-other-device'"), "un un"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, a := one(t)
				cluster.AddVolumes(t, c, "x", "base")
				cluster.MakeOverlay(t, c, "x", "/dev/vg_san/base", "raw")
				require.Empty(t, prepareWith(a, tt.xml).Message)
				assert.Equal(t, tt.modes, a.Mode("x")+" "+a.Mode("base"), "hook")
				a.Engine().Hook(ctx, hookCall(a, "release"))
				require.Equal(t, "un", a.Mode("x"))

				cluster.Define(t, a, "vm1", 1)
				require.NoError(t, a.Virt.Start(ctx, "vm1"))
				cluster.RewriteStatus(t, a, cluster.VM1With(tt.xml))
				cluster.Reconcile(a)
				cluster.Reconcile(a) // a header is readable only once its volume is active
				assert.Equal(t, tt.modes, a.Mode("x")+" "+a.Mode("base"), "adoption")
				assert.Empty(t, a.Engine().Status(ctx).Problems)
			})
		})
	}
}

func TestOptionalDiskInUseIsRefused(t *testing.T) {
	suite.Ordinary(t)
	_, _, b := two(t)
	assert.Contains(t, prepareWith(b, qcow2Drive("block", "dev='/dev/vg_san/vm1' startupPolicy='optional'")).Message,
		"held exclusively by kvm-a")
}

func TestUnknownPoolWithActiveVolumeIsRefused(t *testing.T) {
	suite.Ordinary(t)
	_, a := one(t)
	_, err := a.Run("lvchange", "-asy", "vg_san/vm1")
	require.NoError(t, err)
	assert.Contains(t, prepareWith(a, qcow2Drive("volume", "pool='p' volume='vm1'")).Message, "the pool is not defined")
}

func TestUnmanagedGuestStartsWithoutLVM(t *testing.T) {
	suite.Ordinary(t)
	c, a := one(t)
	cluster.AddFault(t, c, san.Fault{Kind: san.FaultMissing, Tool: "lvs"})
	cluster.AddFault(t, c, san.Fault{Kind: san.FaultExit, Tool: san.ToolRead})
	assert.Empty(t, prepareWith(a, qcow2Drive("block", "dev='/dev/vg_plain/x'")).Message)
}

func TestUnresolvedPathKeepsOpenVolume(t *testing.T) {
	suite.Ordinary(t)
	synctest.Test(t, func(t *testing.T) {
		_, a, _ := two(t)
		cluster.Reconcile(a)
		require.NoError(t, os.Symlink("loop", filepath.Join(a.Dir, "loop")))
		cluster.RewriteStatus(t, a, cluster.VM1With(qcow2Drive("block", "dev='/loop'")))
		cluster.Reconcile(a)
		assert.Equal(t, api.HoldCounts{Exclusive: 1}, a.Engine().Status(ctx).Holds)
	})
}

func TestLibvirtSnapshotPreventsMigration(t *testing.T) {
	suite.Ordinary(t)
	synctest.Test(t, func(t *testing.T) {
		_, a, _ := two(t)
		cluster.RewriteStatus(t, a, cluster.VM1With(`<os><nvram>/var/vars.fd</nvram></os><devices><tpm><backend type='emulator'/></tpm>
			<serial type='file'><source path='/var/log/x'/></serial>
			<disk type='block'><driver cache='none'/><source dev='/dev/vg_san/vm1'/></disk></devices>`))
		cluster.Reconcile(a)
		assert.Empty(t, guestOf(t, a).CannotMigrate)
		dir := filepath.Join(a.Dir, "var/lib/libvirt/qemu/snapshot/vm1")
		require.NoError(t, os.MkdirAll(dir, 0o755))
		require.NoError(t, os.WriteFile(filepath.Join(dir, "s.xml"), nil, 0o600))
		assert.Regexp(t, "with snapshots", guestOf(t, a).CannotMigrate)
	})
}
