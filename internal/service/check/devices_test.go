package check

import (
	"context"
	"io/fs"
	"testing"
	"testing/fstest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/san/lun"
	"virtlvm/internal/san/lvm"
)

// addImage describes /dev/rbd0 in sysfs.
func addImage(sys fstest.MapFS, features, options string) fstest.MapFS {
	for name, value := range map[string]string{
		"pool": "vms", "pool_ns": "", "name": "lun1", "features": features, "config_info": "10.0.0.1:6789 " + options + " vms lun1 -",
	} {
		sys["bus/rbd/devices/0/"+name] = file(value + "\n")
	}
	return sys
}

func deviceRows() []row {
	const p, w, f = api.CheckPass, api.CheckWarn, api.CheckFail
	on := func(s lun.Backend) func(*Facts) {
		return func(f *Facts) { f.Paths.Backends = map[string]lun.Backend{"/dev/sdb": s} }
	}
	rbd := func(features, options string) func(*Facts) {
		return on(lun.BackendOf(addImage(fstest.MapFS{}, features, options), "rbd0"))
	}
	return []row{
		{"lvm.drbd", "device", on(lun.Backend{DRBD: "/dev/drbd0"}), f, "/dev/sdb of vg_san is replicated by DRBD", "Leave DRBD"},
		{"lvm.drbd", "backing device", on(lun.Backend{Backs: "/dev/drbd0"}), f, "backing device of DRBD (/dev/drbd0)", "Leave DRBD"},
		{"lvm.rbd", "shared", rbd("0x1", "name=admin"), p, "vms/lun1", ""},
		{"lvm.rbd", "lock", rbd("0x5", "name=admin"), f, "exclusive-lock", "'rbd feature disable vms/lun1 exclusive-lock'"},
		{"lvm.rbd", "unreadable", on(lun.BackendOf(fstest.MapFS{}, "rbd0")), w, "cannot be determined", ""},
		{"lvm.queueing", "RBD default", rbd("0x1", "name=admin"), f, "indefinitely", "rbd_default_map_options osd_request_timeout=80'"},
		{"lvm.queueing", "RBD long", rbd("0x1", "osd_request_timeout=600"), w, "600 s", "rbd_default_map_options osd_request_timeout=80'"},
		{"lvm.queueing", "RBD right", rbd("0x1", "osd_request_timeout=80"), p, "80 s", ""},
		{"lvm.drivers", "unreadable", func(f *Facts) { f.Ignored.Err = errBroken }, w, "cannot be determined", ""},
		{"lvm.drivers", "unused", func(f *Facts) { f.Ignored.Value.Drivers = []lun.Driver{{Name: "scini"}} }, p, "--device-type scini", ""},
	}
}

func TestUnsuitableDevicesRaiseAlarms(t *testing.T) {
	h := newHost(t)
	h.f.PVs.Value = []lvm.PV{{Name: "/dev/mapper/secret", VG: "vg_san"}, {Name: "/dev/rbd/vms/lun1", VG: "vg_san"}, {Name: "/dev/drbd1"}}
	h.f.Devices.Value["CRYPT-1"] = lvm.Device{Name: "secret", UUID: "CRYPT-1", Kernel: "dm-7"}
	h.sys["class/block/dm-7/slaves/drbd0"] = file("")
	h.root["dev/rbd/vms/lun1"] = &fstest.MapFile{Data: []byte("../../rbd0"), Mode: fs.ModeSymlink}
	addImage(h.sys, "0x3d", "name=admin")
	h.InScope = func(vg string) bool { return vg != "vg_excluded" }
	h.Ignored = func(context.Context) (lun.Ignored, error) {
		return lun.Ignored{PVs: []lun.IgnoredPV{
			{Name: "/dev/scinia", VG: "vg_guest", Driver: "scini"},
			{Name: "/dev/scinib", VG: "vg_excluded", LockType: "sanlock", Driver: "scini"},
			{Name: "/dev/scinic", VG: "vg_flex", LockType: "sanlock", Driver: "scini"},
		}}, nil
	}

	w := &Watcher{Checker: New(h.Sources, nil), Changed: func() time.Time { return boot }}
	problems, err := w.Find(t.Context())
	require.NoError(t, err)
	details := map[string]string{}
	for _, a := range alarm.Render("kvm-a", problems...) {
		details[a.Key] = a.Detail
	}
	assert.Equal(t, "/dev/mapper/secret of vg_san is replicated by DRBD (/dev/drbd0): "+lun.DRBDRisk, details["check/kvm-a/lvm.drbd"])
	assert.Contains(t, details["check/kvm-a/lvm.rbd"], "vms/lun1 of vg_san has the feature exclusive-lock")
	assert.Contains(t, details["check/kvm-a/lvm.queueing"], "/dev/rbd/vms/lun1 queues I/O indefinitely")
	assert.Equal(t, "LVM ignores /dev/scinic of vg_flex, because its driver scini is not in devices/types",
		details["check/kvm-a/lvm.drivers"])
}
