package setup_test

import (
	"context"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/cli/setup"
	"virtlvm/internal/cli/setup/setuptest"
	"virtlvm/internal/libvirt/lockdriver"
	"virtlvm/internal/san/lease"
)

const (
	lvmConf     = "/etc/lvm/lvm.conf"
	localConf   = "/etc/lvm/lvmlocal.conf"
	sanlockConf = "/etc/sanlock/sanlock.conf"
)

// fixture is an unconfigured host, kvm-b, and the options for its setup.
type fixture struct {
	*setuptest.Machine
	t       *testing.T
	cluster *setuptest.Cluster
	vg      *setuptest.Group
	opts    setup.Options
}

// creating is about to create vg_san.
func creating(t *testing.T) *fixture {
	c := &setuptest.Cluster{}
	return &fixture{Machine: c.Add(t, "kvm-b"), t: t, cluster: c, opts: setup.Options{VG: "vg_san", Devices: []string{"/dev/sdb"}}}
}

// joining is about to join vg_san, in which kvm-a has host ID 1.
func joining(t *testing.T) *fixture {
	f := creating(t)
	f.opts.Devices = nil
	f.vg = f.addGroup("vg_san", "/dev/sdb", slot(1, "kvm-a", 100))
	f.cluster.Add(t, "kvm-a")
	return f
}

func slot(id int, name string, timestamp int64) lease.Slot {
	return lease.Slot{ID: id, Name: name, Timestamp: timestamp}
}

func (f *fixture) addGroup(name, pv string, slots ...lease.Slot) *setuptest.Group {
	g := &setuptest.Group{Name: name, PV: pv, LockType: "sanlock", Autoactivation: true, Slots: slots}
	f.cluster.Groups = append(f.cluster.Groups, g)
	return g
}

// fail fails the next n commands that contain a text.
func (f *fixture) fail(n int, text, stderr string) {
	f.Intercept = func(command string) string {
		if n == 0 || !strings.Contains(command, text) {
			return ""
		}
		n--
		return stderr
	}
}

// tryPlan also asserts that planning changes nothing.
func (f *fixture) tryPlan() (setup.Plan, error) {
	files, changes := f.Files(), len(f.Changes)
	plan, err := f.Plan(f.t.Context(), f.opts)
	assert.Equal(f.t, files, f.Files())
	assert.Len(f.t, f.Changes, changes)
	return plan, err
}

func (f *fixture) plan() setup.Plan {
	plan, err := f.tryPlan()
	require.NoError(f.t, err)
	return plan
}

// complete runs setup and asserts that another run has nothing to do.
func (f *fixture) complete() setup.Plan {
	plan := f.plan()
	require.NoError(f.t, f.Apply(f.t.Context(), plan))
	assert.Empty(f.t, f.plan().Steps)
	return plan
}

func TestCreate(t *testing.T) {
	t.Parallel()
	f := creating(t)
	want := f.Files()
	for file, content := range map[string]string{
		lvmConf:                "global {\n\t# use_lvmlockd = 0\n\tuse_lvmlockd = 1\n\tlvmlockctl_kill_command = \"/usr/bin/virtlvm lease-lost\"\n}\n",
		localConf:              "local {\n\t# host_id = 0\n\thost_id = 1\n}\n",
		"/etc/default/sanlock": "sanlock_opts=\"-w 1\"\n",
		lockdriver.QEMUConf: "#lock_manager = \"lockd\"\n" +
			"lock_manager = \"lockd\" # virtlvm's gate; remove it with 'virtlvm setup --gate off'\n",
	} {
		want[file], want[file+".virtlvm-backup"] = content, want[file]
	}
	want[sanlockConf], want["/etc/modules-load.d/virtlvm-softdog.conf"] = "our_host_name = kvm-b\n", "softdog\n"
	want[lockdriver.ServiceLink] = "[Service]\n"
	want[lockdriver.SocketLink] = "[Socket]\n"
	f.complete()
	assert.Equal(t, want, f.Files())
	assert.Equal(t, []string{
		"modprobe softdog", "systemctl enable --now wdmd", "systemctl restart sanlock", "systemctl enable --now lvmlockd",
		"lvm vgcreate --shared --setautoactivation n --metadatasize=128m vg_san /dev/sdb", "vgchange --lockstart vg_san",
		"systemctl restart virtlvmd", "systemctl try-reload-or-restart libvirtd",
		"systemctl daemon-reload", "systemctl restart virtlockd", "systemctl restart libvirtd",
	}, f.Changes)
}

func TestJoinRespectsTheSiteConfiguration(t *testing.T) {
	t.Parallel()
	f := joining(t)
	f.Write(lvmConf, "global { lvmlockctl_kill_command = \"/opt/fence\" }\ndevices { use_devicesfile = 1 }\n")
	f.Write(localConf, "global { use_lvmlockd = 0 }\n")
	f.Write(sanlockConf, "our_host_name = b.example.com\nuse_watchdog = 0\n")
	f.Write("/dev/watchdog", "")
	f.Units["sanlock"], f.vg.Unlisted, f.Config.Scope.Exclude = "inactive", true, []string{"other"}
	other := f.addGroup("other", "/dev/sdc", slot(2, "db", 100))

	plan := f.complete()
	assert.Equal(t, "b.example.com", f.DaemonName)
	assert.Equal(t, map[string]int{"lvm_vg_san": 3}, f.Lockspaces)
	assert.False(t, f.vg.Autoactivation)
	assert.True(t, other.Autoactivation)
	assert.NotContains(t, f.Files(), lvmConf+".virtlvm-backup")
	assert.NotContains(t, f.Changes, "modprobe softdog")
	require.Len(t, plan.Warnings, 1)
	assert.Contains(t, plan.Warnings[0], "/opt/fence")
}

func TestOnlyANewHostMigratesAtShutdown(t *testing.T) {
	t.Parallel()
	f := joining(t)
	f.Units["virtlvm-shutdown"] = "inactive"
	f.complete()
	assert.Contains(t, f.Changes, "systemctl enable --now virtlvm-shutdown")
	f.Units["virtlvm-shutdown"] = "inactive"
	assert.Empty(t, f.plan().Steps)
}

func TestHardwareWatchdogIsLoadedAtBoot(t *testing.T) {
	t.Parallel()
	f := joining(t)
	const driver = "/sys/class/watchdog/watchdog0/device/driver"
	f.Write(driver+"/uevent", "")
	require.NoError(t, os.Symlink("../../../module/iTCO_wdt", f.Root+driver+"/module"))
	f.complete()
	assert.Equal(t, "iTCO_wdt\n", f.Files()["/etc/modules-load.d/virtlvm-iTCO_wdt.conf"])
	assert.NotContains(t, f.Changes, "modprobe softdog")
}

func TestLateWatchdogIsReplaced(t *testing.T) {
	t.Parallel()
	const (
		identity = "/sys/class/watchdog/watchdog0/identity"
		rule     = "/etc/modprobe.d/virtlvm-no-iTCO_wdt.conf"
	)
	for name, tt := range map[string]struct {
		wdmd, noWayOut             string
		joined, disabled, unloaded bool
	}{
		"new host":                {disabled: true, unloaded: true},
		"host with lockspaces":    {joined: true, disabled: true},
		"no way out":              {noWayOut: "1", disabled: true},
		"wdmd halves the timeout": {wdmd: "\x00iTCO_wdt\x00"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := joining(t)
			if tt.joined {
				f.complete()
			}
			f.Write("/usr/sbin/wdmd", tt.wdmd)
			f.Write(identity, "iTCO_wdt\n")
			f.Write("/sys/class/watchdog/watchdog0/nowayout", tt.noWayOut)
			f.Write("/dev/watchdog0", "")
			f.complete()
			assert.Equal(t, tt.disabled, f.Files()[rule] != "")
			assert.Equal(t, tt.disabled, slices.Contains(f.Changes, "modprobe softdog"))
			assert.Equal(t, tt.unloaded, slices.Contains(f.Changes, "systemctl stop sanlock wdmd"))
			written, err := os.ReadFile(f.Root + "/dev/watchdog0")
			require.NoError(t, err)
			assert.Equal(t, tt.unloaded, string(written) == "V")
			assert.Equal(t, tt.unloaded, slices.Contains(f.Changes, "modprobe -r iTCO_wdt"))
			assert.Equal(t, "active", f.Units["sanlock"])
		})
	}
}

func TestHostID(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		slot            lease.Slot
		configured      string
		requested, want int
		renewed         bool
		err             string
	}{
		"gap":                   {slot: slot(3, "kvm-c", 9), want: 2},
		"host is powered off":   {slot: slot(2, "kvm-c", 0), want: 3},
		"configured":            {slot: slot(2, "kvm-c", 9), configured: "17", want: 17},
		"requested":             {slot: slot(2, "kvm-c", 9), configured: "2", requested: 5, want: 5},
		"after a crash":         {slot: slot(2, "kvm-b", 9), configured: "2", want: 2},
		"replacement":           {slot: slot(4, "kvm-b", 9), requested: 4, want: 4},
		"previously unnamed":    {slot: slot(2, setuptest.GeneratedName, 0), configured: "2", want: 2},
		"requested and taken":   {slot: slot(2, "kvm-c", 0), requested: 2, err: "belongs to host kvm-c in volume group vg_san; use --host-id 3"},
		"configured and taken":  {slot: slot(2, "kvm-c", 9), configured: "2", err: "belongs to host kvm-c"},
		"out of range":          {slot: slot(2, "kvm-c", 9), configured: "2001", err: "out of range"},
		"name taken":            {slot: slot(4, "kvm-b", 0), err: "if this host replaces it, use --host-id 4"},
		"clone":                 {slot: slot(2, "kvm-b", 9), configured: "2", renewed: true, err: "another running host"},
		"clone with a new ID":   {slot: slot(2, "kvm-b", 9), requested: 3, renewed: true, err: "another running host"},
		"unnamed host is alive": {slot: slot(2, setuptest.GeneratedName, 9), configured: "2", renewed: true, err: "another running host"},
	} {
		t.Run(name, func(t *testing.T) {
			f := joining(t)
			f.vg.Slots, f.opts.HostID = append(f.vg.Slots, tt.slot), tt.requested
			if tt.configured != "" {
				f.Write(localConf, "local/host_id = "+tt.configured)
			}
			if tt.renewed {
				f.OnSleep = func() { f.vg.Slots[1].Timestamp += 40 }
			}
			if tt.err != "" {
				_, err := f.tryPlan()
				require.ErrorContains(t, err, tt.err)
				return
			}
			f.complete()
			assert.Equal(t, tt.want, f.Lockspaces["lvm_vg_san"])
		})
	}
}

func TestUnverifiedHostIDIsReported(t *testing.T) {
	t.Parallel()
	f := joining(t)
	f.vg.Slots, f.opts.HostID = nil, 9
	assert.Contains(t, f.complete().Warnings[0], "Cannot verify that host_id 9 is unique")
}

// assertRefusals runs cases that are keyed by a part of the expected error.
func assertRefusals(t *testing.T, start func(*testing.T) *fixture, cases map[string]func(*fixture)) {
	for want, prepare := range cases {
		t.Run(want, func(t *testing.T) {
			f := start(t)
			prepare(f)
			_, err := f.tryPlan()
			require.ErrorContains(t, err, want)
		})
	}
}

func TestHostRefusals(t *testing.T) {
	t.Parallel()
	assertRefusals(t, joining, map[string]func(*fixture){
		"sanlock found no host records":   func(f *fixture) { f.vg.Slots = nil },
		"cannot determine a free host_id": func(f *fixture) { f.fail(1, "direct dump", "I/O error") },
		"leases of other is missing":      func(f *fixture) { f.addGroup("other", "[unknown]") },
		"no shared volume group":          func(f *fixture) { f.cluster.Groups, f.opts.VG = nil, "" },
		"cannot list the volume groups":   func(f *fixture) { f.fail(1, "pvs", "I/O error") },
		"vg_typo was not found":           func(f *fixture) { f.opts.VG = "vg_typo" },
		`"--force"`:                       func(f *fixture) { f.opts.VG = "--force" },
		"too long for sanlock":            func(f *fixture) { f.opts.VG = strings.Repeat("v", 45) },
		"change [scope]":                  func(f *fixture) { f.Config.Scope.Exclude = []string{"vg_san"} },
		"lock type is none":               func(f *fixture) { f.vg.LockType = "" },
		"lock type is dlm":                func(f *fixture) { f.vg.LockType = "dlm" },
		"more than one volume group":      func(f *fixture) { f.addGroup("vg_san", "/dev/sdc") },
		"does not include /dev/sdc":       func(f *fixture) { f.opts.Devices = []string{"/dev/sdc"} },
		`cannot use "localhost.localdo`:   func(f *fixture) { f.Hostname = "localhost.localdomain" },
		`cannot use "a\nb"`:               func(f *fixture) { f.opts.Name = "a\nb" },
		"at most 48":                      func(f *fixture) { f.Hostname = strings.Repeat("h", 49) },
		"systemctl unmask wdmd":           func(f *fixture) { f.Units["wdmd"] = "masked" },
		"apt install lvm2-lockd":          func(f *fixture) { require.NoError(f.t, os.Remove(f.Root+"/usr/bin/lvmlockd")) },
		"lvm.conf: syntax error":          func(f *fixture) { f.Write(lvmConf, "global {") },
		"does not respond":                func(f *fixture) { f.fail(1, "sanlock client", "timeout") },
		"locks in lockspace __LIBVIRT__":  func(f *fixture) { f.Lockspaces["__LIBVIRT__"] = 1 },
		"lvmlockd service is not running": func(f *fixture) { f.Lockspaces["lvm_vg_san"] = 2 },
		"locks in lockspace lvm_vg_san":   func(f *fixture) { f.complete(); f.Watchdog = false },
		"keep it with --host-id 2, or mi": func(f *fixture) { f.complete(); f.opts.HostID = 3 },
	})
}

func TestDeviceRefusals(t *testing.T) {
	t.Parallel()
	assertRefusals(t, creating, map[string]func(*fixture){
		"--device requires --vg":  func(f *fixture) { f.opts.VG = "" },
		"is not a block device":   func(f *fixture) { f.opts.Devices = []string{"/dev/sdb", lvmConf} },
		"more than once":          func(f *fixture) { f.opts.Devices = []string{"/dev/sdb", "/dev//sdb"} },
		"signature (gpt, PMBR)":   func(f *fixture) { f.Signatures = "gpt\ngpt\nPMBR\n" },
		"signature (LVM2_member)": func(f *fixture) { f.Signatures = "LVM2_member\n" },
		"signature (qcow2)":       func(f *fixture) { f.Write("/dev/sdb", "QFI\xfb"+strings.Repeat("\x00", 508)) },
		"cannot probe it":         func(f *fixture) { f.fail(1, "wipefs", "I/O error") },
		"cannot list the block":   func(f *fixture) { f.fail(1, "lsblk", "no sysfs") },
		"cannot read it":          func(f *fixture) { f.Write("/dev/sdb", "") },
		"partition /dev/sdb1":     func(f *fixture) { f.AddDevice("/dev/sdb1", "part", "/dev/sdb") },
		"in use by /dev/md0":      func(f *fixture) { f.AddDevice("/dev/md0", "raid1", "/dev/sdb") },
		"use /dev/mapper/mpatha":  func(f *fixture) { f.AddDevice("/dev/mapper/mpatha", "mpath", "/dev/sdb") },
		"several paths":           func(f *fixture) { f.Devices[0]["wwn"], f.Devices[1]["wwn"] = "0x6001", "0x6001" },
		"mounted on /srv":         func(f *fixture) { f.Devices[0]["mountpoint"] = "/srv" },
		"read-only":               func(f *fixture) { f.Devices[0]["ro"] = true },
		"type lvm":                func(f *fixture) { f.Devices[0]["type"] = "lvm" },
		"needs 1160 MiB":          func(f *fixture) { f.Devices[0]["phy-sec"] = 4096 },
		"multipath -a": func(f *fixture) {
			f.AddDevice("/dev/sdb1", "part", "/dev/sdb")
			f.Devices[0]["fstype"], f.opts.Devices = "mpath_member", []string{"/dev/sdb1"}
		},
	})
}

func TestCreateOnMultipathDeviceThroughLink(t *testing.T) {
	t.Parallel()
	f := creating(t)
	f.AddDevice("/dev/dm-0", "mpath", "/dev/sdb")
	f.AddDevice("/dev/dm-0", "mpath", "/dev/sdc")
	require.NoError(t, os.Symlink("dm-0", f.Root+"/dev/lun"))
	f.opts.Devices = []string{"/dev/lun"}
	f.complete()
	f.opts.Devices = []string{"/dev/dm-0"}
	assert.Empty(t, f.plan().Steps)
}

func TestHostChangesAfterPlanning(t *testing.T) {
	t.Parallel()
	for want, change := range map[string]func(*fixture){
		"lvm.conf was modified":          func(f *fixture) { f.Write(lvmConf, "# edited\n") },
		"signature (ext4)":               func(f *fixture) { f.Signatures = "ext4" },
		"holds locks":                    func(f *fixture) { f.Units["wdmd"], f.Lockspaces["lvm_other"] = "active", 1 },
		"use_lvmlockd = 1 has no effect": func(f *fixture) { f.Write("/etc/lvm/lvm_tag.conf", "global/use_lvmlockd = 0") },
	} {
		f := creating(t)
		plan := f.plan()
		change(f)
		require.ErrorContains(t, f.Apply(t.Context(), plan), want)
		assert.Empty(t, f.cluster.Groups, want)
	}
}

func TestResumeAfterEveryStep(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(*testing.T) *fixture{"create": creating, "join": joining} {
		t.Run(name, func(t *testing.T) {
			whole := start(t)
			for n := range whole.complete().Steps {
				f := start(t)
				ctx, cancel := context.WithCancel(t.Context())
				started := 0
				f.Log = func(message string) {
					if started += strings.Count(message, "["); started > n {
						cancel()
					}
				}
				require.ErrorContains(t, f.Apply(ctx, f.plan()), "interrupted")
				cancel()
				f.complete()
				assert.Equal(t, whole.cluster.Groups, f.cluster.Groups)
				assert.True(t, f.HookSeen)
				assert.Len(t, f.Files(), len(whole.Files()))
				for _, file := range []string{lvmConf, lvmConf + ".virtlvm-backup", localConf, sanlockConf} {
					assert.Equal(t, whole.Files()[file], f.Files()[file])
				}
			}
		})
	}
}

func TestResumeAfterFailure(t *testing.T) {
	t.Parallel()
	for _, command := range []string{"modprobe", "restart sanlock", "--lockstart", "--setautoactivation", "restart virtlvmd"} {
		f := joining(t)
		f.fail(99, command, "the cause\nthe consequence")
		require.ErrorContains(t, f.Apply(t.Context(), f.plan()), "the cause")
		f.fail(0, "", "")
		f.complete()
		assert.Equal(t, 2, f.Lockspaces["lvm_vg_san"])
	}
}

func TestRetriesWhileUdevIsLate(t *testing.T) {
	t.Parallel()
	for command, f := range map[string]*fixture{"vgcreate": creating(t), "--lockstart": joining(t)} {
		f.fail(2, command, "VG vg_san init failed: -19")
		f.complete()
		assert.Contains(t, f.Lockspaces, "lvm_vg_san")
	}
}

func TestOneRunAtATime(t *testing.T) {
	t.Parallel()
	f := creating(t)
	var second error
	f.Log = func(string) { second = f.Apply(t.Context(), setup.Plan{}) }
	f.complete()
	require.ErrorContains(t, second, "another 'virtlvm setup' is running")
}

func TestEditPreservesLinkModeAndBackups(t *testing.T) {
	t.Parallel()
	f := creating(t)
	original, target := f.Files()[lvmConf], f.Root+"/etc/site.conf"
	require.NoError(t, os.Rename(f.Root+lvmConf, target))
	require.NoError(t, os.Symlink(target, f.Root+lvmConf))
	f.Write(lvmConf+".virtlvm-backup", "older")
	f.complete()
	files := f.Files()
	assert.Contains(t, files["/etc/site.conf"], "use_lvmlockd = 1")
	assert.Equal(t, "older", files[lvmConf+".virtlvm-backup"])
	assert.Equal(t, original, files[lvmConf+".virtlvm-backup.2"])
	info, err := os.Stat(target)
	require.NoError(t, err)
	assert.EqualValues(t, 0o600, info.Mode())
}
