package locking

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
	"virtlvm/test/san"
)

// guestOf is what `virtlvm guests` says of vm1.
func guestOf(t *testing.T, h *cluster.Host) api.Guest {
	t.Helper()
	all, err := h.Engine().ListGuests(ctx)
	require.NoError(t, err)
	for _, g := range all {
		if g.Name == "vm1" {
			assert.Equal(t, len(g.CannotMigrate) == 0, g.CanMigrate)
			return g
		}
	}
	require.Fail(t, "no guest vm1")
	return api.Guest{}
}

// The answer in `virtlvm guests` is what a migration meets then.
func TestCanMigrate(t *testing.T) {
	suite.Ordinary(t)
	block := func(lv, driver, extra string) string {
		return "<disk type='block' device='disk'><driver name='qemu' type='raw'" + driver + "/><source dev='/dev/vg_san/" + lv +
			"'/><target dev='vda' bus='virtio'/>" + extra + "</disk>"
	}
	for name, tt := range map[string]struct {
		lvs    []san.LVSpec
		lv     string // of the first disk, default vm1
		disk   string // default block(lv, " cache='none'", "")
		after  []string
		old    bool   // QEMU
		want   string // "": yes
		virsh  string // what a migration says then, default want
		unsafe bool   // and with --unsafe it works
	}{
		"linear":  {},
		"striped": {lvs: []san.LVSpec{{Name: "vm1", Type: "striped"}}},
		"raid1": {
			lvs: []san.LVSpec{{Name: "vm1", Type: "raid1"}}, want: "vg_san/vm1 is of type raid1, which LVM cannot share between two hosts",
		},
		"mirror": {
			lvs: []san.LVSpec{{Name: "vm1", Type: "mirror"}}, want: "vg_san/vm1 is of type mirror, which LVM cannot share between two hosts",
		},
		"cache": {
			lvs: []san.LVSpec{{Name: "vm1", Type: "cache"}}, want: "vg_san/vm1 is of type cache, which LVM cannot share between two hosts",
		},
		"pvmove": {
			lvs:  []san.LVSpec{{Name: "vm1", Moving: true}},
			want: "vg_san/vm1 is being moved by pvmove (try again when pvmove has finished), which LVM cannot share between two hosts",
		},
		"writecache": {
			lvs: []san.LVSpec{{Name: "vm1", Type: "writecache"}}, want: "vg_san/vm1 is of type writecache, which LVM cannot share between two hosts",
		},
		"thin": {
			lvs:  []san.LVSpec{{Name: "pool", Type: "thin-pool"}, {Name: "vm1", Type: "thin", Pool: "pool"}},
			want: "vg_san/vm1 is of type thin, which LVM cannot share between two hosts",
		},
		"snapshot made while it runs": {
			after: []string{"lvcreate", "-y", "-s", "-n", "snap", "-L", "8m", "vg_san/vm1"},
			want:  "vg_san/vm1 is the origin of snapshot vg_san/snap, which LVM cannot share between two hosts",
		},
		"cached, QEMU of today": {disk: block("vm1", "", "")},
		"cached, old QEMU": {
			disk: block("vm1", "", ""), old: true, unsafe: true,
			want:  "disk vda has cache mode default, which libvirt migrates only with --unsafe; use none or directsync",
			virsh: "Migration may lead to data corruption if disks use cache other than none or directsync",
		},
		"writeback, old QEMU": {
			disk: block("vm1", " cache='writeback'", ""), old: true, unsafe: true,
			want:  "disk vda has cache mode writeback, which libvirt migrates only with --unsafe; use none or directsync",
			virsh: "Migration may lead to data corruption if disks use cache other than none or directsync",
		},
		"ignores flushes": {
			disk: block("vm1", " cache='unsafe'", ""),
			want: "disk vda has cache mode unsafe, so a live migration would lose its latest writes; " +
				"set cache='none' in the disk's <driver>, and shut down and start the guest",
		},
		"shareable, ignores flushes": {
			disk: block("vm1", " cache='unsafe'", "<shareable/>"),
			want: "disk vda has cache mode unsafe, so a live migration would lose its latest writes; " +
				"set cache='none' in the disk's <driver>, and shut down and start the guest",
		},
		"read-only, ignores flushes": {disk: block("vm1", " cache='unsafe'", "<readonly/>")},
		"directsync, old QEMU":       {disk: block("vm1", " cache='directsync'", ""), old: true},
		"read-only, old QEMU":        {disk: block("vm1", "", "<readonly/>"), old: true},
		"shareable, old QEMU":        {disk: block("vm1", "", "<shareable/>"), old: true},
		"as a file": {
			disk: "<disk type='file' device='disk'><driver name='qemu' type='raw' cache='none'/><source file='/dev/vg_san/vm1'/>" +
				"<target dev='vda' bus='virtio'/></disk>",
			want: "disk vda is declared as a file, which libvirt treats as local and migrates only with --unsafe; " +
				"declare it as <disk type='block'>",
			unsafe: true,
			virsh:  "Migration without shared storage is unsafe",
		},
		"beside a file": {
			disk: block("vm1", " cache='none'",
				"") + "<disk type='file' device='disk'><driver name='qemu' type='raw' cache='none'/><source file='/images/data.raw'/>" +
				"<target dev='vdb' bus='virtio'/></disk>",
			want:  "disk vdb is a local file (/images/data.raw); for live migration, move it to shared storage",
			virsh: "Migration without shared storage is unsafe",
		},
		"beside a file that is only read": {
			disk: block("vm1", " cache='none'",
				"") + "<disk type='file' device='disk'><driver name='qemu' type='raw' cache='none'/><source file='/images/data.raw'/>" +
				"<target dev='vdb' bus='virtio'/><readonly/></disk>",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := cluster.New(t, "kvm-a", "kvm-b")
			a, b := c.Hosts["kvm-a"], c.Hosts["kvm-b"]
			for _, h := range []*cluster.Host{a, b} {
				require.NoError(t, os.MkdirAll(filepath.Join(h.Dir, "images"), 0o755))
				require.NoError(t, os.WriteFile(filepath.Join(h.Dir, "images", "data.raw"), nil, 0o600))
			}
			if tt.lvs == nil {
				tt.lvs = []san.LVSpec{{Name: "vm1"}}
			}
			for _, spec := range tt.lvs {
				_, err := c.SAN.AddLV("vg_san", spec)
				require.NoError(t, err)
			}
			if tt.disk == "" {
				tt.disk = block("vm1", " cache='none'", "")
			}
			if tt.old {
				var err error
				a.Virt, err = fakevirt.New(fakevirt.Options{Name: a.Name, Dir: a.Dir, Hook: a.Hook, Launcher: a.QEMUs, OldQEMU: true})
				require.NoError(t, err)
			}
			xml := "<domain type='qemu'><name>vm1</name><uuid>" + cluster.UUID(1) +
				"</uuid><memory unit='MiB'>48</memory><os><type arch='x86_64' machine='pc'>hvm</type></os><devices>" + tt.disk + "</devices></domain>"
			_, err := a.Virt.Define(ctx, []byte(xml))
			require.NoError(t, err)
			require.NoError(t, a.Virt.Start(ctx, "vm1"))
			cluster.AwaitSettled(t, a)
			if tt.after != nil {
				assert.Empty(t, guestOf(t, a).CannotMigrate)
				out, err := a.Run(tt.after...)
				require.NoError(t, err, out)
			}
			assert.Equal(t, tt.want, strings.Join(guestOf(t, a).CannotMigrate, "; "))
			err = fakevirt.Migrate(ctx, a.Virt, b.Virt, "vm1", fakevirt.MigrateOptions{})
			if tt.want == "" {
				require.NoError(t, err)
				return
			}
			if tt.virsh == "" {
				tt.virsh = tt.want
			}
			require.Error(t, err)
			assert.Contains(t, err.Error(), tt.virsh)
			if tt.unsafe {
				require.NoError(t, fakevirt.Migrate(ctx, a.Virt, b.Virt, "vm1", fakevirt.MigrateOptions{Unsafe: true}))
			}
		})
	}
}

func TestUnsafeCacheModeOnEitherHostPreventsAMigration(t *testing.T) {
	suite.Ordinary(t)
	definition := func(cache string) []byte {
		return []byte("<domain type='qemu'><name>vm1</name><uuid>" + cluster.UUID(1) + "</uuid><memory unit='MiB'>48</memory>" +
			"<os><type arch='x86_64' machine='pc'>hvm</type></os><devices><disk type='block' device='disk'>" +
			"<driver name='qemu' type='raw' cache='" + cache + "'/><source dev='/dev/vg_san/vm1'/><target dev='vda' bus='virtio'/>" +
			"</disk></devices></domain>")
	}
	for source, destination := range map[string]string{"unsafe": "none", "none": "unsafe"} {
		t.Run(source+" to "+destination, func(t *testing.T) {
			c := cluster.New(t, "kvm-a", "kvm-b")
			a, b := c.Hosts["kvm-a"], c.Hosts["kvm-b"]
			_, err := c.SAN.AddLV("vg_san", san.LVSpec{Name: "vm1"})
			require.NoError(t, err)
			_, err = a.Virt.Define(ctx, definition(source))
			require.NoError(t, err)
			require.NoError(t, a.Virt.Start(ctx, "vm1"))

			arriving := filepath.Join(t.TempDir(), "vm1.xml")
			require.NoError(t, os.WriteFile(arriving, definition(destination), 0o600))
			err = fakevirt.Migrate(ctx, a.Virt, b.Virt, "vm1", fakevirt.MigrateOptions{Unsafe: true, XML: arriving})
			require.ErrorContains(t, err, "disk vda has cache mode unsafe")
			assert.Equal(t, "running", stateOn(c, a))
			require.Eventually(t, func() bool { return a.Mode("vm1") == "ex" }, cluster.Patience, time.Millisecond)
		})
	}
}

func TestMigrationToAHostWithAReadOnlyLUNIsRefused(t *testing.T) {
	suite.Ordinary(t)
	readOnly := func(d *cluster.Daemon, deps *engine.Deps) {
		deps.CheckLUNs = func(_ model.Volume, writes bool) error {
			if writes && d.Host.Name == "kvm-b" {
				return errors.New("its LUN is read-only")
			}
			return nil
		}
	}
	c := cluster.NewWith(t, cluster.Options{Hosts: pair(), Break: readOnly})
	a, b := c.Hosts["kvm-a"], c.Hosts["kvm-b"]
	a.StartDaemon()
	b.StartDaemon()
	cluster.AddVolumes(t, c, "vm1")
	cluster.Define(t, a, "vm1", 1, cluster.Disk{Path: "vm1"})
	require.NoError(t, a.Virt.Start(ctx, "vm1"))

	err := fakevirt.Migrate(ctx, a.Virt, b.Virt, "vm1", fakevirt.MigrateOptions{})
	require.ErrorContains(t, err, "kvm-b cannot run the guest: its LUN is read-only")
	assert.Equal(t, "running", stateOn(c, a))
	assert.Equal(t, "un", b.Mode("vm1"))
}

// On the way the answer is no, and why.
func TestCannotMigrateMeanwhile(t *testing.T) {
	suite.Ordinary(t)
	synctest.Test(t, func(t *testing.T) {
		_, a, b := two(t)
		require.NoError(t, fakevirt.Migrate(ctx, a.Virt, b.Virt, "vm1", fakevirt.MigrateOptions{Step: func(s fakevirt.Step) error {
			if s == fakevirt.StepPerforming {
				assert.Equal(t, []string{"the guest is being migrated to kvm-b"}, guestOf(t, a).CannotMigrate)
				assert.Equal(t, []string{"the guest is being migrated to this host from kvm-a"}, guestOf(t, b).CannotMigrate)
			}
			return nil
		}}))
		cluster.AwaitMode(t, b, "ex")
		assert.True(t, guestOf(t, b).CanMigrate)

		// No host to go to, and a volume that is not as it should be.
		b.Alone.Set("there is no other host")
		assert.Equal(t, []string{b.Alone.Get()}, guestOf(t, b).CannotMigrate)
		b.Alone.Set("")
		synctest.Wait() // no look is under way, and none begins before time passes
		_, err := b.Run("lvchange", "-asy", "vg_san/vm1")
		require.NoError(t, err)
		assert.Equal(t, []string{"vg_san/vm1 should be ex but is sh"}, guestOf(t, b).CannotMigrate)
		require.NoError(t, b.Virt.Destroy(ctx, "vm1"))
		g, err := b.Engine().ListGuests(ctx)
		require.NoError(t, err)
		assert.Empty(t, g)
	})
}

// The preflight runs no lvs, and does not take an unreadable VG for one that can be shared.
func TestPreflightRunsNoLVS(t *testing.T) {
	suite.Ordinary(t)
	c, a, _ := two(t)
	cluster.AwaitSettled(t, a)
	assert.True(t, guestOf(t, a).CanMigrate)
	a.Programs.Take()
	for range 3 {
		assert.True(t, guestOf(t, a).CanMigrate)
	}
	assert.Zero(t, a.Programs.Take()["lvs"])
	id := cluster.AddFault(t, c, san.Fault{Kind: san.FaultExit, Tool: san.ToolListing})
	_, err := c.SAN.AddLV("vg_san", san.LVSpec{Name: "other"})
	require.NoError(t, err)
	_, err = a.Run("lvchange", "-aey", "vg_san/other")
	require.NoError(t, err)
	why := guestOf(t, a).CannotMigrate
	require.NotEmpty(t, why, "unknown is not yes")
	assert.Contains(t, strings.Join(why, "; "), "cannot determine whether LVM can share its volumes: cannot read volume group vg_san")
	require.NoError(t, c.SAN.ClearFaults(id))
	require.Eventually(t, func() bool {
		a.Engine().Kick()
		return guestOf(t, a).CanMigrate
	}, time.Minute, time.Millisecond)
}
