package lvm

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"virtlvm/internal/api"
)

// Users describes what holds the device with a dm UUID open: stacked devices, loop devices,
// swap, mounts and processes. It is for messages only, and omits what it cannot read.
// It reads sysfs and the procfs beside it, never the storage.
func (l *LVM) Users(uuid string) []string {
	devices, _ := l.Devices() //nolint:errcheck // only the wording of an error depends on it
	d, active := devices[uuid]
	if !active {
		return nil
	}
	s := userScan{block: filepath.Join(l.sysRoot, "block"), proc: filepath.Join(l.sysRoot, "..", "proc"), device: d}
	s.number = readText(filepath.Join(s.block, d.Kernel, "dev"))
	all := slices.Concat(s.stacked(), s.swap(), s.mounts(), s.processes())
	const most = 6
	if len(all) > most {
		all = append(all[:most], fmt.Sprintf("%d more", len(all)-most))
	}
	return all
}

// userScan finds the users of one device.
type userScan struct {
	block, proc string
	device      Device
	number      string // "MAJOR:MINOR"
}

func (s userScan) isPath(path string) bool {
	return path == "/dev/"+s.device.Kernel || path == "/dev/mapper/"+s.device.Name
}

func (s userScan) stacked() (users []string) {
	for _, holder := range glob(s.block, s.device.Kernel, "holders/*") {
		kernel := filepath.Base(holder)
		name, _ := attribute(s.block, kernel, "name") //nolint:errcheck // only the wording of an error depends on it
		uuid, _ := attribute(s.block, kernel, "uuid") //nolint:errcheck // only the wording of an error depends on it
		switch vg, lv, ok := SplitMapperName(name); {
		case ok && strings.HasPrefix(uuid, "LVM-"):
			users = append(users, fmt.Sprintf("logical volume %s/%s of a nested volume group (deactivate it and set devices/scan_lvs = 0 in lvm.conf)", vg, lv))
		case strings.HasPrefix(uuid, "part"):
			users = append(users, fmt.Sprintf("partition mapping %s (remove it with %s)",
				name, api.Advise("kpartx -d /dev/mapper/%s", s.device.Name)))
		default:
			users = append(users, "stacked device "+cmp.Or(name, kernel))
		}
	}
	for _, loop := range glob(s.block, "loop*") {
		if s.isPath(readText(filepath.Join(loop, "loop", "backing_file"))) {
			users = append(users, "loop device /dev/"+filepath.Base(loop))
		}
	}
	return users
}

func (s userScan) swap() []string {
	if slices.ContainsFunc(strings.Fields(readText(filepath.Join(s.proc, "swaps"))), s.isPath) {
		return []string{"active swap space"}
	}
	return nil
}

// mounts reads each mount namespace once, starting with that of pid 1: a container or a
// service can keep a mount that the host no longer shows.
func (s userScan) mounts() (users []string) {
	namespaces, points := map[string]bool{}, map[string]bool{}
	for _, process := range glob(s.proc, "[0-9]*") {
		namespace, err := os.Readlink(filepath.Join(process, "ns", "mnt"))
		if err != nil || namespaces[namespace] {
			continue
		}
		namespaces[namespace] = true
		for line := range strings.Lines(readText(filepath.Join(process, "mountinfo"))) {
			// See proc_pid_mountinfo(5). Btrfs reports an anonymous device number.
			f := strings.Fields(line)
			if len(f) < 10 || points[f[4]] || f[2] != s.number && !s.isPath(f[len(f)-2]) {
				continue
			}
			points[f[4]] = true
			text := fmt.Sprintf("a file system mounted on %q", strings.ReplaceAll(f[4], `\040`, " "))
			if filepath.Base(process) != "1" {
				text += " in the mount namespace of " + processName(process)
			}
			users = append(users, text)
		}
	}
	return users
}

func (s userScan) processes() (users []string) {
	opens := func(fd string) bool {
		// A stat outside /dev could block on unresponsive storage.
		path, _ := os.Readlink(fd) //nolint:errcheck // the process may have exited
		return s.isPath(path) || s.number != "" && strings.HasPrefix(path, "/dev/") && DeviceOf(fd) == s.number
	}
	for _, process := range glob(s.proc, "[0-9]*") {
		if slices.ContainsFunc(glob(process, "fd/*"), opens) {
			users = append(users, processName(process))
		}
	}
	return users
}

func processName(dir string) string {
	return fmt.Sprintf("process %q (pid %s)", readText(filepath.Join(dir, "comm")), filepath.Base(dir))
}

func glob(pattern ...string) []string {
	paths, _ := filepath.Glob(filepath.Join(pattern...))
	return paths
}

// readText returns a file's trimmed content, or "" if it cannot be read.
func readText(path string) string {
	data, _ := os.ReadFile(path) //nolint:errcheck // the file is optional
	return strings.TrimSpace(string(data))
}

// DeviceOf returns "MAJOR:MINOR" of the block device behind a link in /proc/PID/fd, or "".
// The link's text is not enough, because libvirt gives each QEMU its own /dev.
func DeviceOf(link string) string {
	info, err := os.Stat(link)
	if err != nil || info.Mode()&os.ModeDevice == 0 || info.Mode()&os.ModeCharDevice != 0 {
		return ""
	}
	st, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return ""
	}
	return fmt.Sprintf("%d:%d", unix.Major(st.Rdev), unix.Minor(st.Rdev))
}
