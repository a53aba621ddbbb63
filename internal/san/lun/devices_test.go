package lun

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"virtlvm/internal/base/run"
)

// rack is a host with sysfs, /dev and /proc/devices as the kernel presents them, and stand-ins for lsblk and LVM.
type rack struct {
	Host
	machine
	t        *testing.T
	types    string // as lvmconfig prints devices/types
	pvs      string // rows of pvs
	settings string // of the last pvs
	onRescan func()
}

func newRack(t *testing.T) *rack {
	r := &rack{t: t, onRescan: func() {}}
	r.Host = Host{Runner: r, Root: t.TempDir()}
	r.write("/proc/devices", "Character devices:\n252 tpm\n\nBlock devices:\n  7 loop\n  8 sd\n 11 sr\n 65 sd\n147 drbd\n250 zram\n"+
		"251 rbd\n252 scini\n253 device-mapper\n254 mmcblk\n")
	return r
}

func (r *rack) Run(ctx context.Context, cmd run.Cmd) (run.Result, error) {
	res, err := r.machine.Run(ctx, cmd)
	switch cmd.Name {
	case "lvm":
		res.Stdout = []byte("  drbd\n  mmc\n  rbd\n  sd\n")
	case "lvmconfig":
		res.Stdout = []byte(r.types)
	case "pvs":
		r.settings = cmd.LVMSettings
		res.Stdout = []byte(`{"report":[{"pv":[` + r.pvs + `]}]}`)
	case "wipefs":
		res.Stdout = nil
	case "drv_cfg":
		assert.Equal(r.t, r.Root+"/opt/emc/scaleio/sdc/bin", cmd.InstalledIn)
		r.onRescan()
	}
	return res, err
}

func (r *rack) write(name, content string) {
	require.NoError(r.t, os.MkdirAll(filepath.Dir(r.Root+name), 0o755))
	require.NoError(r.t, os.WriteFile(r.Root+name, []byte(content), 0o600))
}

func (r *rack) link(name, target string) {
	require.NoError(r.t, os.MkdirAll(filepath.Dir(r.Root+name), 0o755))
	require.NoError(r.t, os.Symlink(target, r.Root+name))
}

// add adds a blank device on top of others.
func (r *rack) add(kernel, kind string, major int, below ...string) {
	dir, parent := "devices/block/"+kernel, ""
	for _, lower := range below {
		parent = "/dev/" + lower
		if kind == "part" {
			dir = "devices/block/" + lower + "/" + kernel
			r.write("/sys/"+dir+"/partition", "1\n")
			continue
		}
		r.write("/sys/"+dir+"/slaves/"+lower, "")
		r.write("/sys/class/block/"+lower+"/holders/"+kernel, "")
	}
	r.write("/sys/"+dir+"/dev", fmt.Sprintf("%d:0\n", major))
	r.link("/sys/class/block/"+kernel, "../../"+dir)
	r.write("/dev/"+kernel, strings.Repeat("\x00", 512))
	r.devices = append(r.devices, blockDevice{Name: "/dev/" + kernel, Kernel: "/dev/" + kernel, Parent: parent, Type: kind, Size: 8 << 30})
}

// mapImage adds /dev/rbdN with suitable settings, except for the attributes given as names and values.
func (r *rack) mapImage(n int, attributes ...string) {
	r.add(fmt.Sprint("rbd", n), "disk", 251)
	attributes = append([]string{
		"cluster_fsid", "0c1f", "pool_id", "2", "image_id", "5e3a", "pool", "vms", "pool_ns", "", "name", "lun1", "current_snap", "-",
		"features", "0x0000000000000001", "config_info", "10.0.0.1:6789 name=admin,key=client.admin,osd_request_timeout=80 vms lun1 -",
	}, attributes...)
	for i := 0; i < len(attributes); i += 2 {
		r.write(fmt.Sprintf("/sys/bus/rbd/devices/%d/%s", n, attributes[i]), attributes[i+1]+"\n")
	}
}

func (r *rack) requireBlank(device string) error {
	return r.RequireBlank(r.t.Context(), []string{device}, true)
}

func (r *rack) wwidOf(device string) string {
	d, err := r.Find(r.t.Context(), device)
	require.NoError(r.t, err)
	return d.WWID
}

func TestDRBDIsRefused(t *testing.T) {
	r := newRack(t)
	r.add("sdb", "disk", 8)
	r.add("sdb1", "part", 8, "sdb")
	r.add("sdb2", "part", 8, "sdb")
	r.add("drbd0", "disk", 147, "sdb1")
	r.add("drbd1", "disk", 147) // diskless
	r.add("drbd0p1", "part", 147, "drbd0")
	r.add("dm-0", "crypt", 253, "drbd0p1")
	r.add("dm-1", "mpath", 253, "drbd1")
	r.add("loop0", "loop", 7)
	r.write("/sys/class/block/loop0/loop/backing_file", "/dev/dm-0\n")
	r.link("/dev/drbd/by-res/r0/0", "../../../drbd0")

	for _, device := range []string{"drbd0", "drbd1", "drbd0p1", "dm-0", "dm-1", "loop0", "drbd/by-res/r0/0"} {
		require.ErrorContains(t, r.requireBlank("/dev/"+device), "it is replicated by DRBD (/dev/drbd", device)
	}
	require.ErrorContains(t, r.requireBlank("/dev/sdb1"), "it is the backing device of DRBD (/dev/drbd0)")
	require.NoError(t, r.requireBlank("/dev/sdb2"))
}

func TestUnknownDriver(t *testing.T) {
	r := newRack(t)
	r.add("sdb", "disk", 8)
	r.add("mmcblk0", "disk", 254)
	r.add("scinia", "disk", 252)
	r.add("zram0", "disk", 250)
	r.add("dm-0", "crypt", 253, "zram0")
	r.add("zram1", "disk", 250)

	require.NoError(t, r.requireBlank("/dev/sdb"))
	assert.Len(t, r.ran, 1, "an ordinary LUN needs only wipefs")
	require.NoError(t, r.requireBlank("/dev/mmcblk0"), "LVM compares prefixes")
	require.NoError(t, r.requireBlank("/dev/dm-0"))
	require.ErrorContains(t, r.requireBlank("/dev/zram1"), "run 'virtlvm setup --device-type zram' on every host")
	require.ErrorContains(t, r.requireBlank("/dev/scinia"), "its driver scini is not in devices/types")
	require.ErrorContains(t, r.Admit(t.Context(), Device{Path: "/dev/scinia"}), "--device-type scini")

	r.types = `types=["fd",16,"scini",16]`
	require.NoError(t, r.requireBlank("/dev/scinia"))
	r.Assumed = []Driver{{Name: "zram", Minors: 1}}
	require.NoError(t, r.requireBlank("/dev/zram1"))
}

func TestIgnored(t *testing.T) {
	r := newRack(t)
	r.add("sdb", "disk", 8)
	r.add("sr0", "rom", 11)
	r.write("/sys/class/block/sr0/removable", "1\n")
	r.add("zram0", "disk", 250)
	r.write("/sys/class/block/zram0/size", "0\n")
	ignored, err := r.Ignored(t.Context())
	require.NoError(t, err)
	assert.Zero(t, ignored)
	assert.Empty(t, r.ran)

	r.write("/sys/class/block/zram0/size", "2048\n")
	r.write("/sys/class/block/zram0/range", "4\n")
	r.add("scinia", "disk", 252)
	r.types = `types=["fd",16]`
	r.pvs = `{"pv_name":"/dev/sdb","vg_name":"vg_san"}, {"pv_uuid":"u","pv_name":"/dev/scinia","vg_name":"vg_san","vg_lock_type":"sanlock"}`
	ignored, err = r.Ignored(t.Context())
	require.NoError(t, err)
	assert.Equal(t, []IgnoredPV{{UUID: "u", Name: "/dev/scinia", VG: "vg_san", LockType: "sanlock", Driver: "scini"}}, ignored.PVs)
	assert.Equal(t, ` devices{types=["fd",16, "zram", 4, "scini", 16]}`, r.settings)
}

func TestPowerFlex(t *testing.T) {
	const id = "emc-vol-218ce1797566a00f-6c33633100000009"
	r := newRack(t)
	_, err := r.Find(t.Context(), id)
	require.ErrorContains(t, err, "map the PowerFlex volume to every host")

	r.write("/opt/emc/scaleio/sdc/bin/drv_cfg", "")
	r.onRescan = func() {
		r.add("scinib", "disk", 252)
		r.link("/dev/disk/by-id/"+id, "../../scinib")
	}
	d, err := r.Find(t.Context(), id)
	require.NoError(t, err)
	assert.Equal(t, "/dev/scinib", d.Path)
	assert.Equal(t, id, r.wwidOf("/dev/scinib"))

	stack, err := r.Stack("kvm-a")
	require.NoError(t, err)
	identity, err := stack.Identify(unix.Mkdev(252, 0), "/dev/scinib")
	require.NoError(t, err)
	assert.Equal(t, id, identity.ID, "a guest's whole device is recognized on other hosts too")

	r.onRescan = func() { r.devices[0].Size *= 2 }
	require.NoError(t, r.Resize(t.Context(), d))
	assert.Equal(t, 2*d.Size, r.devices[0].Size)

	r.add("scinib1", "part", 252, "scinib")
	r.link("/dev/disk/by-id/"+id+"-part1", "../../scinib1")
	assert.Empty(t, r.wwidOf("/dev/scinib1"), "other hosts look only for disks")
	r.link("/dev/disk/by-id/emc-vol-218ce1797566a00f-0", "../../scinib")
	assert.Empty(t, r.wwidOf("/dev/scinib"), "one of the links is stale")
}

func TestRBDIdentity(t *testing.T) {
	r := newRack(t)
	r.mapImage(0, "current_snap", "monday")
	r.mapImage(1, "image_id", "")
	r.mapImage(12)
	assert.Empty(t, r.wwidOf("/dev/rbd0"))
	assert.Empty(t, r.wwidOf("/dev/rbd1"))
	d, err := r.Find(t.Context(), "rbd-0c1f-2-5e3a")
	require.NoError(t, err)
	assert.Equal(t, "/dev/rbd12", d.Path)
	require.NoError(t, r.requireBlank(d.Path))

	_, err = r.Find(t.Context(), "rbd-0c1f-3-5e3a")
	require.ErrorContains(t, err, "map the RBD image on every host")
	r.mapImage(13)
	require.ErrorContains(t, r.requireBlank(d.Path), "rbd device unmap /dev/rbd13")
}

func TestRBDSettings(t *testing.T) {
	const setTimeout = "config image set vms/lun1 rbd_default_map_options "
	for want, attributes := range map[string][]string{
		"run 'rbd feature disable vms/lun1 fast-diff object-map exclusive-lock', and map": {"features", "0x000000000000003d"},
		`run 'rbd feature disable vms/site/a\;b exclusive-lock'`: {
			"features", "0x5", "pool_ns", "site", "name", "a;b",
		},
		"exclusive-lock && rbd " + setTimeout + "osd_request_timeout=80'": {
			"features", "0x5", "config_info", "m name=admin,osd_request_timeout=0 vms lun1 -",
		},
		"run 'rbd --id kvm " + setTimeout + "ms_mode=secure,osd_request_timeout=80'": {
			"config_info", "m name=kvm,secret=hush,ms_mode=secure vms lun1 -",
		},
		"have an unknown format": {"config_info", "secret=hush"},
	} {
		r := newRack(t)
		r.mapImage(0, attributes...)
		r.add("rbd0p1", "part", 251, "rbd0")
		err := r.requireBlank("/dev/rbd0p1")
		require.ErrorContains(t, err, want)
		assert.NotContains(t, err.Error(), "hush")
	}
}
