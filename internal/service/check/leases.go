package check

import (
	"fmt"
	"path/filepath"
	"strconv"
	"strings"

	"virtlvm/internal/san/lvm"
)

// firstLease is the slot of the first volume lease, after the host leases, the global lock and the VG
// lock (LV_LOCK_BEGIN in LVM's lvmlockd-sanlock.c).
const firstLease = 67

// checkLeaseArea checks the free slots in each lease volume. If it is full, lvcreate extends it by
// sanlock_lv_extend MiB.
func checkLeaseArea(f *Facts) Result {
	extend, err := strconv.ParseInt(f.LVMConfig.Value["sanlock_lv_extend"], 10, 64)
	if err != nil {
		return skip("cannot read sanlock_lv_extend from lvm.conf")
	}
	var found findings
	var full []string
	for _, c := range f.managed() {
		size, align := f.LeaseVolumes[c.VG.Name], f.Sanlock.Value.Spaces[c.VG.Name].AlignSize
		if c.Err != nil || size == 0 || align == 0 {
			continue
		}
		used := map[int64]bool{}
		for _, v := range c.Volumes {
			if v.LeaseOffset > 0 {
				used[v.LeaseOffset] = true
			}
		}
		room := int(size/align) - firstLease
		left := room - len(used)
		full = append(full, fmt.Sprintf("%s: %d of %d used", c.VG.Name, len(used), room))
		if extend > 0 && c.VG.Free >= extend<<20 {
			continue // LVM can extend it
		}
		const few = 10
		fix := fmt.Sprintf("free %d MiB in %s so that LVM can extend the lease area", max(extend, 1), c.VG.Name)
		if extend == 0 {
			fix = "set sanlock_lv_extend = 256 in lvm.conf"
		}
		switch {
		case left <= 0:
			found.fail(fix, "the lease area of %s is full (%d leases); volumes cannot be created", c.VG.Name, len(used))
		case left < few:
			found.warn(fix, "the lease area of %s has space for %d more volumes and cannot be extended", c.VG.Name, left)
		}
	}
	if len(full) == 0 {
		return skip("no lockspace is started")
	}
	return found.result("%s", join(full, ", "))
}

// checkDevices reports VGs inside guest volumes. If the host's LVM detects them, it keeps the volume
// open and can modify guest data.
func checkDevices(f *Facts) Result {
	var found findings
	value, none, ok := f.setting("scan_lvs")
	if !ok {
		return none
	}
	const fix = "set devices/scan_lvs = 0 in lvm.conf, and list only host disks in the devices file or filter (see lvmdevices(8))"
	if value != "0" {
		found.warn(fix, "scan_lvs is %s; LVM on this host scans guest volumes", value)
	}
	switch {
	case f.PVs.Err != nil:
		return unknown(f.PVs.Err)
	case f.Devices.Err != nil:
		return unknown(f.Devices.Err)
	}
	for _, pv := range f.PVs.Value {
		uuid := f.dmUUID(pv.Name)
		// A partition in a volume is "part1-LVM-...".
		if !strings.Contains(uuid, "LVM-") {
			continue
		}
		if pv.VG == "" {
			found.fail(fix, "LVM on this host treats logical volume %s as a physical volume", pv.Name)
			continue
		}
		found.fail(fix, "volume group %s inside logical volume %s is visible to this host", pv.VG, pv.Name)
	}
	return found.result("")
}

// dmUUID returns the device-mapper UUID for a path reported by LVM, or "".
func (f *Facts) dmUUID(path string) string {
	name, kernel := "", ""
	switch dir, base := filepath.Split(path); dir {
	case "/dev/mapper/":
		name = base
	case "/dev/":
		kernel = base
	default:
		name = lvm.MapperName(filepath.Base(dir), base)
	}
	for _, d := range f.Devices.Value {
		if name != "" && d.Name == name || kernel != "" && d.Kernel == kernel {
			return d.UUID
		}
	}
	return ""
}

// checkKillCommand checks the command that lvmlockctl runs on lease loss. If it succeeds, the VG's
// locks are dropped and the host is not reset, so a surviving guest would write to volumes that another
// host can acquire.
func checkKillCommand(f *Facts) Result {
	value, none, ok := f.setting("lvmlockctl_kill_command")
	if !ok {
		return none
	}
	words := strings.Fields(value)
	if len(words) == 0 {
		return pass("not set; the watchdog resets this host if it loses its leases")
	}
	const fix = "set lvmlockctl_kill_command = \"/usr/bin/virtlvm lease-lost\" in lvm.conf, or leave it empty"
	var found findings
	switch name := filepath.Base(words[0]); {
	case !strings.HasPrefix(words[0], "/"):
		found.warn(fix, "%q is not an absolute path and is ignored", value)
	case !f.KillFound:
		found.warn(fix, "%s is missing or not executable; the host is reset if it loses its leases", words[0])
	case name == "true" || name == "echo" || name == "logger" || name == "lvmlockctl":
		found.fail(fix, "%q succeeds without stopping the guests; they keep writing without locks (split brain)", value)
	case name == "virtlvm" && len(words) == 2 && words[1] == "lease-lost":
	default:
		found.warn("to prevent split brain, ensure that it succeeds only after all guests on the volume group have stopped, or "+fix, "cannot verify the custom command %q", value)
	}
	return found.result("%s", value)
}
