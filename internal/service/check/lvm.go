package check

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// maxHostID is the largest host id of a lockspace of sanlock.
const maxHostID = 2000

// program is an external program, its package, and the effect of its absence. An empty effect marks it
// as essential.
type program struct {
	name, from, lost string
	locks            bool // needed only with lvmlockd
}

func programs() []program {
	return []program{
		{"lvs", "lvm2", "", false},
		{"vgs", "lvm2", "", false},
		{"pvs", "lvm2", "", false},
		{"lvchange", "lvm2", "", false},
		{"vgchange", "lvm2", "", false},
		{"lvmconfig", "lvm2", "", false},
		{"dmsetup", "dmsetup or device-mapper", "", false},
		{"lvmlockd", "lvm2-lockd", "", true},
		{"lvmlockctl", "lvm2-lockd", "", true},
		{"sanlock", "sanlock", "", true},
		{"qemu-img", "qemu-utils or qemu-img", "guests with backing chains cannot start", false},
		{"prlimit", "util-linux", "guests with backing chains cannot start", false},
		{"ssh", "openssh-client or openssh-clients", "live migration is unavailable", false},
	}
}

func checkTools(f *Facts) Result {
	var found findings
	var lost, from []string
	for _, p := range programs() {
		switch {
		case !slices.Contains(f.Missing, p.name), p.locks && f.claimsOnly(), p.name == "sanlock" && f.dlmOnly():
		case p.lost != "":
			found.warn("install "+p.from, "%s is not installed: %s", p.name, p.lost)
		default:
			lost = append(lost, p.name)
			if !slices.Contains(from, p.from) {
				from = append(from, p.from)
			}
		}
	}
	if len(lost) > 0 {
		found.fail("install "+strings.Join(from, ", "), "not installed: %s", strings.Join(lost, ", "))
	}
	return found.result("")
}

// setting returns an lvmconfig value or, if it is unavailable, the result to report.
func (f *Facts) setting(name string) (value string, none Result, ok bool) {
	if f.LVMConfig.Err != nil {
		if slices.Contains(f.Missing, "lvmconfig") {
			return "", skip("LVM is not installed"), false
		}
		return "", unknown(f.LVMConfig.Err), false
	}
	value, ok = f.LVMConfig.Value[name]
	if !ok {
		return "", unknown(fmt.Errorf("lvmconfig does not report %s", name)), false
	}
	return value, Result{}, true
}

func checkUseLvmlockd(f *Facts) Result {
	value, none, ok := f.setting("use_lvmlockd")
	if !ok {
		return none
	}
	var found findings
	if value != "1" {
		found.fail("run 'virtlvm setup' to set use_lvmlockd = 1 and start the lock services",
			"set to %s; LVM acquires no cluster locks on this host", value)
	}
	return f.lockless(found.result(""))
}

// hostID returns the host_id from lvmlocal.conf, or 0 if it is unset or invalid.
func (f *Facts) hostID() int {
	n, err := strconv.Atoi(f.LVMConfig.Value["host_id"])
	if err != nil || n < 1 || n > maxHostID {
		return 0
	}
	return n
}

func checkHostID(f *Facts) Result {
	value, none, ok := f.setting("host_id")
	if !ok {
		return none
	}
	var found findings
	const fix = "run 'virtlvm setup', or set a unique local/host_id (1 to 2000) in /etc/lvm/lvmlocal.conf"
	switch id := f.hostID(); {
	case value == "0":
		found.fail(fix, "not set; lockspaces cannot be started")
	case id == 0:
		found.fail(fix, "%q is not a number from 1 to 2000", value)
	default:
		for _, l := range f.Lockspaces.Value {
			if l.Type == "sanlock" && l.HostID != id {
				found.warn("restore the previous value, or restart the lockspace with 'vgchange --lockstop' and 'vgchange --lockstart'",
					"set to %d, but the lockspace of %s was started with %d", id, l.VG, l.HostID)
			}
		}
	}
	return f.lockless(found.result("%s", value))
}

// checkHostIDUnique compares this host's name with the one recorded for its host_id. sanlock admits the
// first host with an ID, and rejects the second after a delay.
func checkHostIDUnique(f *Facts) Result {
	id := f.hostID()
	if id == 0 {
		return skip("host_id is unset or unknown")
	}
	ours := f.Sanlock.Value.HostName
	if ours == "" {
		return skip("sanlock is not running")
	}
	var found findings
	looked := 0
	see := func(vg, name string) {
		if looked++; name != "" && name != ours {
			found.fail("give this host another host_id in /etc/lvm/lvmlocal.conf", "in %s, host_id %d belongs to %s", vg, id, name)
		}
	}
	for _, vg := range slices.Sorted(maps.Keys(f.HostTables)) {
		if t := f.HostTables[vg]; t.Err == nil {
			see(vg, t.Value[id].Name)
		}
	}
	for _, vg := range slices.Sorted(maps.Keys(f.DiskHosts)) {
		if t := f.DiskHosts[vg]; t.Err == nil {
			see(vg, t.Value[id])
		}
	}
	if looked == 0 {
		return skip("no lockspace can be read")
	}
	return found.result("")
}
