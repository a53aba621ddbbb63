package running

import (
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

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
