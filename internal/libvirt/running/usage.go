package running

import (
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// tick is the unit of the times in /proc/PID/stat.
const tick = 10 * time.Millisecond

// Resident returns the bytes of memory that a process occupies. The kernel counts its huge pages apart (proc_pid_status(5)).
func (o *Observer) Resident(pid int) (int64, error) {
	text, err := readLimited(filepath.Join(o.proc, strconv.Itoa(pid), "status"), 64<<10)
	if err != nil {
		return 0, err
	}
	var total int64
	for _, field := range []string{"VmRSS", "HugetlbPages"} {
		_, value, found := strings.Cut(string(text), "\n"+field+":")
		if !found && field == "HugetlbPages" { // the kernel has none
			continue
		}
		var kibibytes int64
		if _, err := fmt.Sscan(value, &kibibytes); err != nil {
			return 0, fmt.Errorf("cannot read %s of process %d: %w", field, pid, err)
		}
		total += kibibytes << 10
	}
	return total, nil
}

// ProcessorTime returns how long the QEMU of a guest has run. Like libvirt, it prefers the guest's cgroup, which includes the
// kernel's vhost threads and helpers such as swtpm.
func (o *Observer) ProcessorTime(pid int) (time.Duration, error) {
	group, found := o.cgroup(pid)
	if !found || filepath.Base(group) != "emulator" {
		stat, err := readStat(filepath.Join(o.proc, strconv.Itoa(pid), "stat"))
		return time.Duration(stat.ticks) * tick, err //nolint:gosec // it overflows after centuries
	}
	text, err := readLimited(filepath.Join(filepath.Dir(group), "cpu.stat"), 4<<10)
	if err != nil {
		return 0, err
	}
	var microseconds int64
	if _, err := fmt.Sscanf(string(text), "usage_usec %d", &microseconds); err != nil {
		return 0, fmt.Errorf("cannot read the processor time of process %d: %w", pid, err)
	}
	return time.Duration(microseconds) * time.Microsecond, nil
}

// cgroup returns the directory of the cgroup of a process, if the host uses only cgroups of version 2 (cgroups(7)).
func (o *Observer) cgroup(pid int) (dir string, found bool) {
	text, err := readLimited(filepath.Join(o.proc, strconv.Itoa(pid), "cgroup"), 64<<10)
	path, isUnified := strings.CutPrefix(strings.TrimSpace(string(text)), "0::")
	if err != nil || !isUnified {
		return "", false
	}
	return o.sys(filepath.Join("fs/cgroup", path)), true
}

// sys returns the path of a file below /sys.
func (o *Observer) sys(name string) string { return filepath.Join(filepath.Dir(o.proc), "sys", name) }

// Scheduled returns how long a thread has run, and how long it has waited for a processor. The kernel needs CONFIG_SCHED_INFO.
func (o *Observer) Scheduled(pid, thread int) (ran, waited time.Duration, err error) {
	err = o.scanProc(filepath.Join(strconv.Itoa(pid), "task", strconv.Itoa(thread), "schedstat"), &ran, &waited)
	return ran, waited, err
}

// scanProc reads the first numbers of a file below /proc.
func (o *Observer) scanProc(name string, numbers ...any) error {
	text, err := readLimited(filepath.Join(o.proc, name), 4<<10)
	if err != nil {
		return err
	}
	_, err = fmt.Sscan(string(text), numbers...)
	return err
}
