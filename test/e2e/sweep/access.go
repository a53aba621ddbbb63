package sweep

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"golang.org/x/sys/unix"
)

// sysRename is rename(2) on x86_64, the architecture of the hosts. Some others lack it.
const sysRename = 82

// storageCalls are the system calls that change what a host stores, or that follow such a change at once. A signal can
// interrupt an intercepted call, so exit_group must not be one: glibc would then end only the calling thread.
func storageCalls() []uint32 {
	return []uint32{
		unix.SYS_PWRITE64, unix.SYS_PWRITEV, unix.SYS_PWRITEV2, unix.SYS_IO_SUBMIT, unix.SYS_FALLOCATE, unix.SYS_FDATASYNC,
		sysRename, unix.SYS_RENAMEAT, unix.SYS_RENAMEAT2, unix.SYS_FLOCK,
	}
}

var (
	slotName  = regexp.MustCompile(`slot\d+`)
	lvmChange = regexp.MustCompile(`\blv(change|create|remove|resize|extend|reduce)\x00`)
	imageTool = regexp.MustCompile(`^[^\x00]*qemu-(img|io|nbd)\x00`)
	emulator  = regexp.MustCompile(`^[^\x00]*qemu-system`)
)

// access is what a call does to the storage of a guest.
type access struct {
	slot    string // empty if it concerns no guest
	qemu    int    // the thread, if it belongs to the guest's QEMU
	header  bool   // it writes the beginning of an image
	renamed string // the old path, on the host
}

// classify fails if the thread has been killed, or if the arguments are invalid.
func (c call) classify() (access, error) {
	switch c.number {
	case sysRename:
		return c.renames(c.args[0])
	case unix.SYS_RENAMEAT, unix.SYS_RENAMEAT2:
		return c.renames(c.args[1])
	case unix.SYS_FLOCK: // the fake LVM locks the SAN for each change
		if c.args[1] != unix.LOCK_EX {
			return access{}, nil
		}
		return c.byProgram(lvmChange)
	case unix.SYS_IO_SUBMIT:
		return c.byProgram(emulator, imageTool)
	}
	return c.writes()
}

func (c call) proc(file string) string { return fmt.Sprintf("/proc/%d/%s", c.thread, file) }

// byProgram finds the slot in the command line, if that matches one of the patterns.
func (c call) byProgram(patterns ...*regexp.Regexp) (a access, _ error) {
	line, err := os.ReadFile(c.proc("cmdline"))
	for _, pattern := range patterns {
		if pattern.Match(line) {
			a.slot = string(slotName.Find(line))
		}
	}
	if emulator.Match(line) {
		a.qemu = int(c.thread)
	}
	return a, err
}

func (c call) writes() (access, error) {
	path, err := os.Readlink(c.proc(fmt.Sprint("fd/", c.args[0])))
	if err != nil {
		return access{}, err
	}
	if strings.HasPrefix(path, "/dev/dm-") {
		name, err := os.ReadFile(c.proc("root/sys/block/" + filepath.Base(path) + "/dm/name"))
		if err != nil {
			return access{}, err
		}
		path = string(name)
	} else if !strings.HasPrefix(path, sharedDir) {
		return access{}, nil
	}
	a, err := c.byProgram()
	a.slot = slotName.FindString(path)
	hasOffset := c.number != unix.SYS_FALLOCATE && c.number != unix.SYS_FDATASYNC
	a.header = hasOffset && c.args[3] < headerSize
	return a, err
}

func (c call) renames(address uint64) (access, error) {
	memory, err := os.Open(c.proc("mem"))
	if err != nil {
		return access{}, err
	}
	defer memory.Close()
	text := make([]byte, 512)
	if n, err := memory.ReadAt(text, int64(address)); n == 0 {
		return access{}, err
	}
	path := unix.ByteSliceToString(text)
	if strings.HasPrefix(path, "/san/") { // the fake LVM, which has the SAN locked
		return access{}, nil
	}
	return access{slot: slotName.FindString(path), renamed: path}, nil
}
