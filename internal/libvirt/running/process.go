package running

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// maxCmdline limits how much of a command line is read, in bytes.
const maxCmdline = 4 << 20

// noteStarting is the Note of a guest whose process is still a fork of libvirt.
const noteStarting = "its process is starting"

// pfKthread marks a kernel thread in the flags of /proc/PID/stat (linux/sched.h).
const pfKthread = 0x00200000

// procStat contains the relevant fields of /proc/PID/stat (proc_pid_stat(5)).
type procStat struct {
	state byte   // field 3: 'R', 'S', 'D', 'Z', 'X', ...
	flags uint64 // field 9
	ticks uint64 // fields 14 and 15, its processor time
	start uint64 // field 22, clock ticks since boot
}

// checkProcess sets Alive, Start and Note according to whether the process in the status file exists and is this
// guest's QEMU. was is the previous observation of the guest.
func (o *Observer) checkProcess(g *Guest, was Guest) {
	hasFile := g.State != ""
	if !hasFile {
		// Only the process remains.
		g.State, g.Note = "unknown", "libvirt has removed its status file, but its process still exists"
	}
	starting := g.PID == 0
	if starting {
		g.PID = was.PID // of a QEMU that libvirt could not kill before
	}
	if g.PID != 0 {
		o.checkPID(g, was, hasFile)
	} else {
		g.Alive = Gone
	}
	switch {
	case g.Alive != Gone:
	case !hasFile:
		g.State = ""
	case starting && g.State != "shutoff": // still starting
		g.Alive, g.PID, g.Note = Unknown, 0, "libvirt reports no process ID"
	}
}

// checkPID sets the same fields from the process with the guest's PID.
func (o *Observer) checkPID(g *Guest, was Guest, hasFile bool) {
	dir := filepath.Join(o.proc, strconv.Itoa(g.PID))
	stat, err := readStat(filepath.Join(dir, "stat"))
	same := was.PID == g.PID && was.seen == stat.start
	switch {
	case noProcess(err):
		g.Alive = Gone
	case err != nil:
		g.Note = "cannot inspect its process: " + err.Error()
	case !hasFile && !same:
		g.Alive = Gone
	case stat.state == 'Z' || stat.state == 'X':
		// The main thread can be dead while others hang in the kernel with the disks open.
		if g.Alive = o.threads(dir, g.PID); g.Alive == Unknown {
			g.seen, g.Note = stat.start, "its process has exited, but some threads remain"
		}
	case same && was.Start == stat.start:
		g.Alive, g.Start, g.seen = Alive, stat.start, stat.start
	default:
		o.checkCommand(g, dir, stat)
	}
}

// checkCommand determines from the command line whether a process is the guest's QEMU.
func (o *Observer) checkCommand(g *Guest, dir string, stat procStat) {
	g.seen = stat.start
	cmdline, err := readLimited(filepath.Join(dir, "cmdline"), maxCmdline)
	switch {
	case noProcess(err):
		g.Alive = Gone
	case err != nil:
		g.Note = "cannot read its command line: " + err.Error()
	case isQEMU(cmdline, g.UUID, g.Name):
		g.Alive, g.Start = Alive, stat.start
	case len(cmdline) == 0 && stat.flags&pfKthread == 0:
		// An exiting process releases its memory before it closes its files.
		g.Note = "its process is exiting"
	case g.Reason == "starting up":
		// libvirt writes the file between fork and exec, when the command line is still libvirt's.
		g.Note = noteStarting
	default:
		g.Alive, g.Note = Gone, "its pid was reused by another process"
	}
}

// threads returns Gone if only the dead main thread exists, and otherwise Unknown.
func (o *Observer) threads(dir string, pid int) Liveness {
	entries, err := os.ReadDir(filepath.Join(dir, "task"))
	if noProcess(err) {
		return Gone
	}
	if err != nil {
		return Unknown
	}
	for _, e := range entries {
		if e.Name() == strconv.Itoa(pid) {
			continue
		}
		stat, err := readStat(filepath.Join(dir, "task", e.Name(), "stat"))
		if noProcess(err) || (err == nil && (stat.state == 'Z' || stat.state == 'X')) {
			continue
		}
		return Unknown
	}
	return Gone
}

// isQEMU reports whether a command line (arguments that each end in NUL) is that of the
// guest's QEMU: libvirt gives every QEMU -uuid UUID and -name guest=NAME,...
func isQEMU(cmdline []byte, uuid, name string) bool {
	if bytes.Contains(bytes.ToLower(cmdline), []byte(uuid)) {
		return true
	}
	// QEMU reads a doubled comma as one.
	guest := "guest=" + strings.ReplaceAll(name, ",", ",,")
	args := strings.Split(string(cmdline), "\x00")
	for i, arg := range args[:max(len(args)-1, 0)] {
		if arg == "-name" && strings.HasPrefix(args[i+1]+",", guest+",") && !strings.HasPrefix(args[i+1], guest+",,") {
			return true
		}
	}
	return false
}

func readStat(path string) (procStat, error) {
	var s procStat
	line, err := readLimited(path, 64<<10)
	if err != nil {
		return s, err
	}
	// Field 2, the command in parentheses, may itself contain spaces and parentheses.
	fields := strings.Fields(string(line[bytes.LastIndexByte(line, ')')+1:]))
	if len(fields) < 20 || len(fields[0]) != 1 {
		return s, errors.New("its stat file has an unknown format")
	}
	s.state = fields[0][0]
	var errFlags, errStart error
	s.flags, errFlags = strconv.ParseUint(fields[9-3], 10, 64)
	s.start, errStart = strconv.ParseUint(fields[22-3], 10, 64)
	user, errUser := strconv.ParseUint(fields[14-3], 10, 64)
	system, errSystem := strconv.ParseUint(fields[15-3], 10, 64)
	s.ticks = user + system
	return s, errors.Join(errFlags, errStart, errUser, errSystem)
}

// readLimited reads the beginning of a file. Each observation calls it for every guest, and package os needs twice the system calls.
func readLimited(path string, limit int) ([]byte, error) {
	fd, err := uninterrupted(func() (int, error) { return unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0) })
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	defer func() { _ = unix.Close(fd) }()
	var text []byte
	for len(text) < limit {
		text = slices.Grow(text, bytes.MinRead)
		n, err := uninterrupted(func() (int, error) { return unix.Read(fd, text[len(text):min(cap(text), limit)]) })
		if err != nil {
			return nil, &fs.PathError{Op: "read", Path: path, Err: err}
		}
		if n == 0 {
			break
		}
		text = text[:len(text)+n]
	}
	return text, nil
}

// uninterrupted repeats a system call that a signal has interrupted.
func uninterrupted(call func() (int, error)) (int, error) {
	for {
		n, err := call()
		if !errors.Is(err, unix.EINTR) {
			return n, err
		}
	}
}

// noProcess reports whether an error under /proc means that the process does not exist.
func noProcess(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ESRCH)
}

// Written returns the number of bytes that a process has sent to storage (proc_pid_io(5)).
func (o *Observer) Written(pid int) (uint64, error) {
	text, err := readLimited(filepath.Join(o.proc, strconv.Itoa(pid), "io"), 4<<10)
	if err != nil {
		return 0, err
	}
	_, rest, _ := strings.Cut(string(text), "\nwrite_bytes: ")
	number, _, _ := strings.Cut(rest, "\n")
	return strconv.ParseUint(number, 10, 64)
}
