package running

import (
	"bytes"
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// deadlockPatience is how long a fork must have been seen waiting.
const deadlockPatience = 5 * time.Second

// spinTicks is the processor time that shows a spinning fork, in hundredths of a second. A start needs a few of them.
const spinTicks = 300

// Deadlocks ends the starts that hang in libvirt's lockd driver. Only one goroutine may use it.
//
// That driver connects to its service between fork and exec, and takes a global mutex of GLib for that. If another thread of
// libvirt has held the mutex at the fork, nothing ever releases it. libvirt then waits for ever with the guest locked, so that
// even 'virsh destroy' hangs. The process has not become QEMU, so killing it only fails the start. The wrapper in
// hooks/lock-driver avoids all this, but libvirt loads it only when it starts.
type Deadlocks struct {
	Observer *Observer

	since map[int]time.Time // by PID
}

// Break kills the forks that have been deadlocked since an earlier call, and names their guests.
func (d *Deadlocks) Break(now time.Time) (guests []string, failed error) {
	s, failed := d.Observer.Recent()
	before := d.since
	d.since = map[int]time.Time{}
	for _, g := range s.ByUUID {
		if g.Note != noteStarting || !d.Observer.deadlocked(g) {
			continue
		}
		d.since[g.PID] = cmp.Or(before[g.PID], now)
		if now.Sub(d.since[g.PID]) >= deadlockPatience {
			guests = append(guests, g.Name)
			failed = errors.Join(failed, d.Observer.kill(g))
		}
	}
	return guests, failed
}

// deadlocked reports whether a guest's process is not QEMU yet, and has only one thread, which waits for a futex or spins.
func (o *Observer) deadlocked(g Guest) bool {
	dir := filepath.Join(o.proc, strconv.Itoa(g.PID))
	if !waitsForFutex(dir) && !spins(dir) {
		return false
	}
	if threads, err := os.ReadDir(filepath.Join(dir, "task")); err != nil || len(threads) != 1 {
		return false
	}
	cmdline, err := readLimited(filepath.Join(dir, "cmdline"), maxCmdline)
	program, _, _ := bytes.Cut(cmdline, []byte{0})
	return err == nil && isLibvirt(string(program))
}

func waitsForFutex(process string) bool {
	waitsIn, err := os.ReadFile(filepath.Join(process, "wchan"))
	return err == nil && bytes.Contains(waitsIn, []byte("futex"))
}

func spins(process string) bool {
	stat, err := readStat(filepath.Join(process, "stat"))
	return err == nil && stat.state == 'R' && stat.ticks >= spinTicks
}

func isLibvirt(program string) bool {
	name := filepath.Base(program)
	return name == "libvirtd" || name == "virtqemud"
}

func (o *Observer) kill(g Guest) error {
	process, err := openPidfd(o.proc, g)
	if err != nil {
		return err
	}
	return errors.Join(unix.PidfdSendSignal(int(process.Fd()), unix.SIGKILL, nil, 0), process.Close())
}
