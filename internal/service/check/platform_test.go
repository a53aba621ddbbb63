package check

import (
	"io/fs"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/run/runtest"
	"virtlvm/internal/san/dlm"
	"virtlvm/internal/san/lease"
	"virtlvm/internal/san/lun"
	"virtlvm/internal/san/lvm"
)

// onDLM turns the good host into one that has neither sanlock nor a watchdog.
func onDLM(f *Facts) {
	f.san().VG.LockType, f.Lockspaces.Value = "dlm", []lease.Lockspace{{VG: "vg_san", Type: "dlm"}}
	f.Sanlock.Value, f.SanlockConf, f.Watchdog.Value, f.HostTables, f.Missing = lease.Daemon{}, nil, Watchdog{}, nil, []string{"sanlock"}
	f.LVMConfig.Value["host_id"] = "0"
	delete(f.Units.Value, "sanlock.service")
	f.DLM = DLM{Fencing: got(true, nil), Nodes: map[string]Got[map[int]dlm.Node]{"vg_san": {Value: map[int]dlm.Node{1: {Name: "kvm-a", Self: true, Member: true}}}}}
}

func platformRows() []row {
	const p, w, f = api.CheckPass, api.CheckWarn, api.CheckFail
	multipath := func(m Multipath) func(*Facts) {
		return func(f *Facts) { f.Paths.Maps = map[string]Multipath{"/dev/sdb": m} }
	}
	node := func(id int, n dlm.Node) func(*Facts) {
		return func(f *Facts) { onDLM(f); f.DLM.Nodes["vg_san"].Value[id] = n }
	}
	return []row{
		{"lvm.paths", "two", multipath(Multipath{2, 2, 80}), p, "/dev/sdb: 2 paths", ""},
		{"lvm.paths", "failed", multipath(Multipath{3, 4, 80}), w, "3 of 4 paths", "multipath -ll"},
		{"lvm.paths", "map of one", multipath(Multipath{1, 1, 80}), w, "1 of 1 paths", "add a path"},
		{"lvm.paths", "single", func(f *Facts) { f.Paths.Fabric = map[string]bool{"/dev/sdb": true} }, w, "has a single path", "second path"},
		{"lvm.paths", "bypassed", func(f *Facts) { f.Paths.Twins = map[string][]string{"/dev/sdb": {"sdc"}} }, f, "although sdc", "multipathd"},
		{"lvm.paths", "missing", func(f *Facts) { f.PVs.Value[0].Missing = true }, f, "does not see", "lvmdevices --adddev"},
		{"lvm.missing_flag", "set", func(f *Facts) { f.PVs.Value[0].Flagged = true }, f, "as missing", "--restoremissing vg_san /dev/sdb"},
		{"lvm.paths", "unknown", func(f *Facts) { multipath(Multipath{})(f); f.Paths.Err = errBroken }, w, "cannot be determined", ""},
		{"lvm.queueing", "matching", multipath(Multipath{2, 2, 80}), p, "80 s", ""},
		{"lvm.queueing", "unlimited", multipath(Multipath{2, 2, -1}), f, "indefinitely", "no_path_retry to 80 divided"},
		{"lvm.queueing", "left over from the default recovery", func(facts *Facts) {
			multipath(Multipath{2, 2, 80})(facts)
			facts.Sanlock.Value.WatchdogTimeout = 30
			space := facts.Sanlock.Value.Spaces["vg_san"]
			space.IOTimeout = 4
			facts.Sanlock.Value.Spaces["vg_san"] = space
		}, api.CheckFail, "the watchdog fires after 62 s", "32"},
		{"lvm.queueing", "long", multipath(Multipath{2, 2, 85}), w, "gives up after 80 s", ""},
		{"lvm.queueing", "none", multipath(Multipath{2, 2, 0}), w, "only 0 s", ""},
		{"sanlock.host_name", "truncated", func(f *Facts) { f.SanlockConf["our_host_name"] = strings.Repeat("h", 49) }, f, "to 48 characters", "--name"},
		{"dlm.fencing", "off", func(f *Facts) { onDLM(f); f.DLM.Fencing.Value = false }, f, "split brain", "enable_fencing"},
		{"dlm.fencing", "down", func(f *Facts) { onDLM(f); f.DLM.Fencing.Err = errBroken }, f, "broken", "dlm_controld"},
		{"dlm.names", "own", node(1, dlm.Node{Name: "a.example.org", Self: true}), f, "this host is kvm-a", "corosync.conf"},
		{"dlm.names", "other", node(2, dlm.Node{Member: true}), f, "node 2 has no usable name", "corosync.conf"},
	}
}

func TestDLMHostPasses(t *testing.T) {
	f := good()
	onDLM(f)
	for _, r := range Run(f) {
		assert.Contains(t, []string{api.CheckPass, api.CheckSkip}, r.State, "%s: %s", r.ID, r.Detail)
		assert.True(t, r.Group != groupDLM || r.State == api.CheckPass, r.ID)
	}
}

func TestNVMeFabricIsJudged(t *testing.T) {
	const pv = "/dev/nvme0n1"
	f := good()
	f.PVs.Value = []lvm.PV{{Name: pv, VG: "vg_san"}}
	w := &Watcher{Checker: &Checker{sources: Sources{Sys: fstest.MapFS{}}}}
	f.Paths.NVMe = map[string]lun.NVMeFabric{pv: {Controllers: 2, Queue: 600}}
	assert.Contains(t, checkQueueing(f).Detail, "queues I/O for 600 s")
	assert.Contains(t, checkQueueing(f).Fix, "fast_io_fail_tmo")
	assert.Empty(t, w.failedPaths(f))

	f.Paths.NVMe[pv] = lun.NVMeFabric{Controllers: 1}
	assert.Contains(t, checkPaths(f).Detail, "has a single path")
	assert.Len(t, w.failedPaths(f), 1, "the kernel has deleted a controller")
}

func TestGatherPaths(t *testing.T) {
	f, runner := good(), runtest.New(t)
	f.PVs.Value = []lvm.PV{{Name: "/dev/sdb1", VG: "vg_san"}, {Name: "/dev/mapper/mpatha", VG: "vg_san"}, {Name: "/dev/vdb", VG: "vg_san"}}
	f.Devices.Value["m"] = lvm.Device{Name: "mpatha", UUID: "mpath-36a", Kernel: "dm-7"}
	const sdb = "devices/platform/host2/session1/target2:0:0/block/sdb"
	s := Sources{Runner: runner, Sys: fstest.MapFS{
		"block/sdb": {Mode: fs.ModeSymlink, Data: []byte("../" + sdb)}, sdb + "/device/wwid": file("naa.1\n"),
		"block/sdc/device/wwid": file("naa.1\n"), "block/sdd/device/wwid": file("naa.2\n"),
		"block/dm-7/slaves/sdd": file(""), "block/dm-7/slaves/sde": file(""),
	}}
	runner.ExpectLine("multipathd show config local").Stdout("defaults {\n\tpolling_interval 5\n\tmax_polling_interval 20\n}\n")
	runner.ExpectLine("multipathd show maps raw format %w|%N|%Q|%f").Stdout("36a|1|16 chk|1 queue_if_no_path\n")
	s.gatherPaths(t.Context(), f)
	assert.Equal(t, Paths{
		Backends: map[string]lun.Backend{"/dev/mapper/mpatha": {}, "/dev/sdb1": {}, "/dev/vdb": {}},
		Maps:     map[string]Multipath{"/dev/mapper/mpatha": {Active: 1, Total: 2, Queue: 80}},
		Twins:    map[string][]string{"/dev/sdb1": {"sdc"}}, Fabric: map[string]bool{"/dev/sdb1": true},
		NVMe: map[string]lun.NVMeFabric{"/dev/sdb1": {}, "/dev/vdb": {}},
	}, f.Paths)

	for queueing, want := range map[string]int{"on|0": -1, "off|0": 0, "-|0": 0, "-|1 queue_if_no_path": -1, "12 sec|1 queue_if_no_path": 12} {
		all, err := parseMultipaths("\tpolling_interval 5\n", "w|2|"+queueing+"\n")
		require.NoError(t, err)
		assert.Equal(t, want, all["w"].Queue, queueing)
	}
}
