package running

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"time"
)

// Resident returns the bytes of memory that a process occupies (proc_pid_statm(5)).
func (o *Observer) Resident(pid int) (int64, error) {
	var size, pages int64
	err := o.scanProc(filepath.Join(strconv.Itoa(pid), "statm"), &size, &pages)
	return pages * int64(os.Getpagesize()), err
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
