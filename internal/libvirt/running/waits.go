package running

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// Waits is what the kernel shows of the reasons for which a QEMU might not answer on its monitor. What cannot be read is no reason.
type Waits struct {
	// IsHalted is set while a signal, a debugger or the freezer of its cgroup keeps the process from running.
	IsHalted bool
	// Ran is the processor time of its main thread, which serves the monitor, or 0 if that is unknown.
	Ran time.Duration
	// pending has an item for its main thread if that is blocked, and for each device with requests in flight. An item contains a
	// counter, so it changes with any progress.
	pending []string
}

// Waits looks at a process, and at the block devices that it uses. It does not open them.
func (o *Observer) Waits(pid int, devices []string) Waits {
	dir := filepath.Join(o.proc, strconv.Itoa(pid))
	stat, err := readStat(filepath.Join(dir, "stat"))
	if err != nil {
		return Waits{}
	}
	if stat.state == 'T' || stat.state == 't' || o.isFrozen(pid) {
		return Waits{IsHalted: true}
	}

	var w Waits
	w.Ran, _, err = o.Scheduled(pid, pid)
	isBlocked := stat.state == 'D' || waitsForFutex(dir) // the latter while another thread has QEMU's global lock
	if err == nil && isBlocked {
		w.pending = append(w.pending, fmt.Sprint("main thread ", w.Ran))
	}
	for _, device := range devices {
		if completed, isBusy := o.requests(device); isBusy {
			w.pending = append(w.pending, device+" "+completed)
		}
	}
	return w
}

// Since returns the waits that have made no progress since an earlier look.
func (w Waits) Since(earlier Waits) Waits {
	hasProgressed := func(item string) bool { return !slices.Contains(earlier.pending, item) }
	w.pending = slices.DeleteFunc(slices.Clone(w.pending), hasProgressed)
	return w
}

// IsPending reports whether the main thread or a device waits for something.
func (w Waits) IsPending() bool { return len(w.pending) > 0 }

func (o *Observer) isFrozen(pid int) bool {
	group, found := o.cgroup(pid)
	if !found {
		return false
	}
	events, err := os.ReadFile(filepath.Join(group, "cgroup.events"))
	return err == nil && bytes.Contains(events, []byte("frozen 1"))
}

// requests returns the numbers of the completed reads, writes, discards and flushes of a block device, and whether others are in
// flight. See the kernel's block/stat.rst.
func (o *Observer) requests(device string) (completed string, isBusy bool) {
	var node unix.Stat_t
	if unix.Stat(device, &node) != nil {
		return "", false
	}
	text, err := os.ReadFile(o.sys(fmt.Sprintf("dev/block/%d:%d/stat", unix.Major(node.Rdev), unix.Minor(node.Rdev))))
	fields := strings.Fields(string(text))
	if err != nil || len(fields) < 16 {
		return "", false
	}
	return strings.Join([]string{fields[0], fields[4], fields[11], fields[15]}, " "), fields[8] != "0"
}
