package hostfile

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	readAccess = unix.LANDLOCK_ACCESS_FS_READ_FILE
	fullAccess = readAccess | unix.LANDLOCK_ACCESS_FS_WRITE_FILE

	// systemPaths are what qemu-img and its libraries read.
	systemPaths = "/usr /lib /lib64 /sys /proc/sys/crypto /etc/ld.so.cache /etc/gnutls /etc/crypto-policies /dev/random /dev/urandom"
)

var volumePath = regexp.MustCompile(`/dev/[\w+.-]+/[\w+.-]+`)

// volumesIn returns the volumes that a command line names. A part of a file's path that looks like one does not count.
func volumesIn(argv []string, files []File) []string {
	line := strings.Join(argv, " ")
	for _, f := range slices.SortedFunc(slices.Values(files), func(a, b File) int { return len(b.Path) - len(a.Path) }) {
		if f.ByName {
			escaped, _ := json.Marshal(f.Path) // a string
			line = strings.NewReplacer(string(escaped), " ", f.Path, " ").Replace(line)
		}
	}
	return volumePath.FindAllString(line, -1)
}

// runConfined runs a program that can open only the nodes, the volumes and system files. The owner
// of an image can rewrite its header after inspection, and qemu-img has no option to ignore data files and extents.
// On a kernel without landlock(7), the program is not confined.
func runConfined(cmd *exec.Cmd, nodes []*node, volumes []string) error {
	if path := cmd.SysProcAttr.Chroot; path != "" { // a confined process cannot follow /proc/PID/root
		root, err := openNode(unix.AT_FDCWD, path, unix.O_DIRECTORY)
		if err != nil {
			return fmt.Errorf("cannot open %s: %w", path, err)
		}
		defer root.close()
		cmd.SysProcAttr.Chroot = root.name()
	}
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread ends with the goroutine
		if err := confineThread(cmd, nodes, volumes); err != nil {
			done <- fmt.Errorf("cannot restrict file access: %w", err)
			return
		}
		done <- cmd.Run()
	}()
	return <-done
}

//nolint:gosec // x/sys has no wrappers for these system calls
func confineThread(cmd *exec.Cmd, nodes []*node, volumes []string) error {
	version, _, errno := unix.Syscall(unix.SYS_LANDLOCK_CREATE_RULESET, 0, 0, unix.LANDLOCK_CREATE_RULESET_VERSION)
	if errno != 0 {
		return nil
	}
	attr := unix.LandlockRulesetAttr{Handled_access_fs: fullAccess}
	if version >= 4 {
		attr.Handled_access_net = unix.LANDLOCK_ACCESS_NET_CONNECT_TCP
	}
	rules, _, errno := unix.Syscall(unix.SYS_LANDLOCK_CREATE_RULESET, uintptr(unsafe.Pointer(&attr)), unsafe.Sizeof(attr), 0)
	if errno != 0 {
		return errno
	}
	defer func() { _ = unix.Close(int(rules)) }()
	err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
	allow := func(n *node, access uint64) {
		rule := unix.LandlockPathBeneathAttr{Allowed_access: access, Parent_fd: int32(n.fd())}
		if _, _, errno := unix.Syscall6(unix.SYS_LANDLOCK_ADD_RULE, rules, unix.LANDLOCK_RULE_PATH_BENEATH, uintptr(unsafe.Pointer(&rule)), 0, 0, 0); errno != 0 {
			err = errors.Join(err, errno)
		}
	}
	for _, n := range nodes {
		allow(n, fullAccess)
	}
	for access, paths := range map[uint64][]string{
		readAccess: slices.Concat(strings.Fields(systemPaths), []string{cmd.Path}),
		fullAccess: append(volumes, os.DevNull), // QEMU probes for file locks on it
	} {
		for _, path := range paths {
			if n, err := openNode(unix.AT_FDCWD, path, 0); err == nil {
				allow(n, access)
				n.close()
			}
		}
	}
	if _, _, errno := unix.Syscall(unix.SYS_LANDLOCK_RESTRICT_SELF, rules, 0, 0); errno != 0 {
		return errno
	}
	return err
}
