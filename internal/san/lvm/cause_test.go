package lvm_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/run/runtest"
	"virtlvm/internal/san/lvm"
)

func TestFailureNamesItsCause(t *testing.T) {
	const pv = "  WARNING: VG vg is missing PV abc (last written to /dev/sdb).\n"
	const missing = "a physical volume is missing: abc (last written to /dev/sdb); restore"
	for _, tt := range []struct{ stderr, want string }{
		{pv + pv + "  Refusing activation of partial LV vg/a.  Use '--activationmode partial' to override.\n", missing},
		{pv + "  Refusing activation of partial LV vg/a.  Try '--activationmode degraded'.\n", missing},
		{pv + "  Refusing refresh of partial LV vg/a. Use '--activationmode partial' to override.\n", missing},
		{pv + "  Aborting.  LV vg/a is incomplete and --activationmode partial was not specified.\n", missing},
		{pv + "  Cannot change VG vg while PVs are missing.\n  See vgreduce --removemissing and vgextend --restoremissing.\n", missing},
		{"  Test mode is not yet supported with lock type sanlock.\n  Cannot access VG vg with lock type sanlock that requires lvmlockd.\n", "global/test"},
		{"  Operation prohibited while global/metadata_read_only is set.\n  Can't get lock for vg.\n", "global/metadata_read_only"},
		{"  Cannot access VG vg with system ID b with local system ID a.\n", "system_id_source"},
		{"  Volume group vg is exported\n", "vgimport"},
		{"# Reloading config files\n# log/level not found in config: defaulting to 0\n  The cause.\n# global/test not found in config: defaulting to 0\n", "vg/a: The cause."},
		{"# Logging initialised at noon\n# Reloading config files\n  The cause.\n# log/journal contains a value which is not a string.  Ignoring.\n# Logging initialised at noon\n# Set umask\n", "vg/a: The cause."},
	} {
		f := runtest.New(t)
		f.ExpectLine("lvchange -aey vg/a").Stderr(tt.stderr).Exit(5)
		err := lvm.New(f, "/sys").Activate(t.Context(), model.ModeEX, "vg/a")
		require.ErrorContains(t, err, tt.want)
		assert.NotRegexp(t, "activationmode|removemissing|#|is not running", err.Error()+lvm.Messages(tt.stderr))
	}
}

func TestWhySkipped(t *testing.T) {
	for conf, want := range map[string]string{
		"activation=0\ntest=0\n":         "global/activation is 0",
		"activation=1\ntest=1\n":         "global/test",
		"activation=1\nvolume_list=[]\n": "activation/volume_list = []",
		"activation=1\n":                 "no host tag from lvm.conf (kvm-a)",
	} {
		f := runtest.New(t)
		f.ExpectLine("lvmconfig --typeconfig full global/activation global/test activation/volume_list").Stdout(conf)
		f.ExpectLine("lvm tags").Stdout("  kvm-a\n").Always()
		assert.Contains(t, lvm.New(f, "/sys").WhySkipped(t.Context(), true), want)
	}
}

func TestUsersAndReadOnly(t *testing.T) {
	root := t.TempDir()
	at := func(path string) string {
		path = filepath.Join(root, path)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o755))
		return path
	}
	const mount = "30 1 254:1 / /mnt/a\\040b rw - ext4 /dev/vg/a rw\n"
	for path, text := range map[string]string{
		"sys/block/dm-1/dm/name": "vg-a", "sys/block/dm-1/dm/uuid": "LVM-a", "sys/block/dm-1/dev": "254:1\n", "sys/block/dm-1/ro": "1\n",
		"sys/block/dm-10/dm/name": "vg-b", "sys/block/dm-10/dm/uuid": "LVM-b", "sys/block/dm-10/dev": "254:10\n",
		"sys/block/dm-10/holders/dm-2": "", "sys/block/dm-2/dm/name": "guest-root", "sys/block/dm-2/dm/uuid": "LVM-c",
		"sys/block/dm-10/holders/dm-3": "", "sys/block/dm-3/dm/name": "vg-b1", "sys/block/dm-3/dm/uuid": "part1-LVM-b",
		"sys/block/dm-10/holders/md0":       "",
		"sys/block/loop0/loop/backing_file": "/dev/dm-1\n",
		"proc/swaps":                        "Filename Type\n/dev/dm-1 partition\n",
		"proc/1/mountinfo":                  mount,
		"proc/42/mountinfo":                 mount + "31 1 0:33 / /data rw - btrfs /dev/mapper/vg-a rw\n",
		"proc/42/comm":                      "dd\n",
	} {
		require.NoError(t, os.WriteFile(at(path), []byte(text), 0o600))
	}
	for path, target := range map[string]string{"proc/1/ns/mnt": "mnt:[1]", "proc/42/ns/mnt": "mnt:[2]", "proc/1/fd/0": "/dev/null", "proc/42/fd/3": "/dev/dm-1"} {
		require.NoError(t, os.Symlink(target, at(path)))
	}
	f := runtest.New(t)
	l := lvm.New(f, at("sys"))
	assert.Equal(t, []string{
		"loop device /dev/loop0", "active swap space", `a file system mounted on "/mnt/a b"`,
		`a file system mounted on "/data" in the mount namespace of process "dd" (pid 42)`, `process "dd" (pid 42)`,
	}, l.Users("LVM-a"))
	assert.Regexp(t, `^\[logical volume guest/root .* partition mapping vg-b1 .* stacked device md0\]$`, l.Users("LVM-b"))
	assert.Empty(t, l.Users("LVM-c"))

	assert.Empty(t, l.WhyReadOnly(t.Context(), "vg/b", lvm.Device{Kernel: "dm-10"}))
	f.ExpectLine("lvs --reportformat json -o lv_attr vg/a").Stdout(`{"report":[{"lv":[{"lv_attr":"-Ri-a-----"}]}]}`)
	f.ExpectLine("lvmconfig --typeconfig full activation/read_only_volume_list").Stdout(`read_only_volume_list=["vg"]`)
	assert.Contains(t, l.WhyReadOnly(t.Context(), "vg/a", lvm.Device{Kernel: "dm-1"}), `read_only_volume_list = ["vg"]`)
}
