package check

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/expiry"
	"virtlvm/internal/san/lease"
	"virtlvm/internal/san/lvm"
)

// loseGlobalLock puts the global lock into a lockspace that only lvmlockd still knows.
func loseGlobalLock(f *Facts) {
	f.Lockspaces.Value[0].GlobalLock = false
	f.Lockspaces.Value = append(f.Lockspaces.Value, lease.Lockspace{VG: "vg_two", Type: model.LockSanlock, GlobalLock: true})
}

func restartLvmlockd(f *Facts) {
	f.san().Started = false
	f.Lockspaces.Value = nil
	f.Local.Value.Forgotten = []string{"vg_san"}
	f.Local.Value.Orphans = []lease.Orphan{{VG: "vg_san", LV: lv1UUID, Mode: model.ModeEX}, {VG: "vg_san", LV: topUUID, Mode: model.ModeSH}}
}

// ioTimeouts gives both hosts a watchdog timeout of 30 s.
func ioTimeouts(own, other int) func(*Facts) {
	return func(f *Facts) {
		f.Timeouts.Value = expiry.Comparison{Own: 30, Others: map[string]int{"kvm-b": 30}}
		table := f.HostTables["vg_san"].Value
		for id, seconds := range map[int]int{1: own, 2: other} {
			h := table[id]
			h.IOTimeout = seconds
			h.LastLive = 990
			table[id] = h
		}
	}
}

func unfitRows() []row {
	const pass, warn, fail, skip = api.CheckPass, api.CheckWarn, api.CheckFail, api.CheckSkip
	timeouts := func(own, other int) func(*Facts) {
		return func(f *Facts) { f.Timeouts.Value = expiry.Comparison{Own: own, Others: map[string]int{"kvm-b": other}} }
	}
	qemu := func(version uint64) func(*Facts) { return func(f *Facts) { f.QEMU.Value = version } }
	device := func(size int64) func(*Facts) {
		return func(f *Facts) { f.PVs.Value[0].PVSize = lvm.PVSize{End: 2048 * mib, DeviceSize: size} }
	}
	return []row{
		{"lvm.global_lock", "lost", loseGlobalLock, fail, "in vg_two, whose storage has failed", "move the global lock"},
		{"lvm.global_lock", "lost beside a new one", func(f *Facts) {
			loseGlobalLock(f)
			f.Lockspaces.Value[0].GlobalLock = true
		}, fail, "in vg_two, whose storage has failed", "move the global lock"},
		{"lvm.global_lock", "sought elsewhere", func(f *Facts) {
			f.PVs.Err = &lvm.Error{Failures: []lvm.Failure{{Kind: lvm.GlobalLockFailed}}, Argv: []string{"pvs"}}
		}, fail, "this host cannot acquire it", "reboot"},
		{"sanlock.abandoned", "with the global lock", loseGlobalLock, fail, "the storage of vg_two has failed", "move the global lock"},
		{"sanlock.abandoned", "without it", func(f *Facts) {
			f.Lockspaces.Value = append(f.Lockspaces.Value, lease.Lockspace{VG: "vg_two", Type: model.LockSanlock})
		}, fail, "vg_two", "lvmlockctl --drop vg_two"},
		{"sanlock.abandoned", "being joined", func(f *Facts) {
			loseGlobalLock(f)
			f.Lockspaces.Value[1].Changing = true
		}, pass, "", ""},

		{"lvm.lockspaces", "lvmlockd restarted", restartLvmlockd, fail, "belongs to a terminated lvmlockd", "check --fix"},
		{"lvm.lockspaces", "lvmlockd restarted, old LVM", func(f *Facts) {
			restartLvmlockd(f)
			f.LVMVersion.Value = "2.03.16"
		}, fail, "belongs to a terminated lvmlockd", "reboot"},

		{"lvm.sizes", "missed growth", device(1024 * mib), fail, "/dev/sdb of vg_san: its size is 1", "virtlvm vg grow vg_san"},
		{"lvm.sizes", "unused growth", device(4096 * mib), pass, "", ""},

		{"sanlock.timeouts", "shorter here", timeouts(10, 60), fail, "10 s on kvm-a, 60 s on kvm-b", "watchdog_fire_timeout"},
		{"sanlock.timeouts", "shorter there", timeouts(60, 10), fail, "60 s on kvm-a, 10 s on kvm-b", "watchdog_fire_timeout"},
		{"sanlock.timeouts", "both tuned", timeouts(10, 10), pass, "10 s", ""},
		{"sanlock.timeouts", "short recovery", ioTimeouts(4, 4), pass, "recovery within 70 s, survives 24 s without storage", ""},
		{"sanlock.timeouts", "another I/O timeout", ioTimeouts(4, 5), warn, "24 s on kvm-a, 30 s on kvm-b", "--recovery"},
		{"sanlock.timeouts", "tuned beside an unknown one", timeouts(10, 0), warn, "that of kvm-b is unknown", "upgrade"},
		{"sanlock.timeouts", "unknown", timeouts(60, 0), skip, "that of kvm-b is unknown", ""},

		{"libvirt.qemu", "both faults", qemu(10_000_008), warn, "can miss a write", "10.0.11"},
		{"libvirt.qemu", "discards", qemu(10_000_010), warn, "10.0.10 can corrupt a qcow2 image", "10.0.11"},
		{"libvirt.qemu", "fixed", qemu(10_000_011), pass, "10.0.11", ""},
		{"libvirt.qemu", "Debian 13", qemu(10_000_013), pass, "destroys the data of internal snapshots", ""},
		{"libvirt.qemu", "a series without the fix", qemu(10_001_005), warn, "10.1.5 can corrupt", "10.2.4"},
		{"libvirt.qemu", "a later series before its fix", qemu(11_000_001), warn, "11.0.1 can corrupt", "11.0.2"},
		{"libvirt.qemu", "Debian 12", qemu(7_002_022), pass, "7.2.22; unless", ""},
	}
}

func TestLocksOfARestartedLvmlockdAreAdopted(t *testing.T) {
	f := good()
	restartLvmlockd(f)
	repairs := func() (all [][]string) {
		for _, line := range Run(f) {
			for _, r := range line.Repairs {
				all = append(all, r.Argv)
			}
		}
		return all
	}
	assert.Equal(t, [][]string{
		{"vgchange", "--lockstart", "--lockopt", "adopt", "vg_san"},
		{"lvchange", "-aey", "--lockopt", "adopt", "vg_san/vm1"},
		{"lvchange", "-asy", "--lockopt", "adopt", "vg_san/vm2"},
	}, repairs())

	f.LVMVersion.Value = "2.03.16"
	assert.Empty(t, repairs())
}

func TestUnfitHostsRaiseAlarms(t *testing.T) {
	for key, spoil := range map[string]func(*Facts){
		"check/kvm-a/libvirt.gate":      func(f *Facts) { f.Gate = Gate{} },
		"cluster/lvm.global_lock":       loseGlobalLock,
		"check/kvm-a/sanlock.abandoned": loseGlobalLock,
		"cluster/sanlock.timeouts":      func(f *Facts) { f.Timeouts.Value.Own = 10 },
	} {
		f := good()
		spoil(f)
		var keys []string
		for _, a := range alarm.Render("kvm-a", append(alarmsOf(f, true), alarmsOf(f, false)...)...) {
			keys = append(keys, a.Key)
		}
		assert.Contains(t, keys, key)
	}
}
