package lockdriver

import (
	"cmp"
	"errors"
	"io/fs"
	"regexp"
	"strconv"
	"strings"
)

// State is the configured lock driver of a host, and that of its running libvirt.
type State struct {
	Config
	Daemon string // "libvirtd" or "virtqemud", or "" if neither runs
	Loaded string // the driver of that daemon, or ""
	// Unwrapped is set if that daemon has loaded lockd without the wrapper, although that is installed.
	Unwrapped bool
	// Edited is set if qemu-lockd.conf has changed since the daemon started.
	Edited bool
}

var mappedDriver = regexp.MustCompile(`/libvirt/lock-driver/(\w+)\.so`)

// Read reads the state of the host whose file system, including /proc, is root.
func Read(root fs.FS) (s State, err error) {
	if s.Config, err = readConfig(root); err != nil {
		return s, err
	}
	name, pid, err := Running(root)
	if err != nil || name == "" {
		return s, err
	}
	err = s.readDaemon(root, name, pid)
	return s, err
}

// Running returns the daemon that runs guests, or "". It finds that by its PID file, because users can run their own under the same
// name. It is much cheaper than Read.
func Running(root fs.FS) (name string, pid int, _ error) {
	for _, name := range []string{"virtqemud", "libvirtd"} {
		text, err := readOptional(root, pidFileOf(name))
		if err != nil {
			return "", 0, err
		}
		pid, invalid := strconv.Atoi(strings.TrimSpace(text))
		if invalid != nil {
			continue
		}
		program, err := readOptional(root, "/proc/"+strconv.Itoa(pid)+"/comm")
		if err != nil {
			return "", 0, err
		}
		if strings.TrimSpace(program) == name {
			return name, pid, nil
		}
	}
	return "", 0, nil
}

func pidFileOf(daemon string) string { return "/run/" + daemon + ".pid" }

func (s *State) readDaemon(root fs.FS, name string, pid int) error {
	maps, err := readOptional(root, "/proc/"+strconv.Itoa(pid)+"/maps")
	if err != nil || maps == "" { // it has just exited
		return err
	}
	s.Daemon = name
	if match := mappedDriver.FindStringSubmatch(maps); match != nil {
		s.Loaded = match[1]
	}
	_, err = fs.Stat(root, Wrapper[1:])
	s.Unwrapped = err == nil && s.Loaded == Lockd && !strings.Contains(maps, Wrapper)
	s.Edited, err = newer(root, LockdConf, pidFileOf(name))
	return err
}

// newer reports whether both files exist, and the first was modified after the second.
func newer(root fs.FS, first, second string) (bool, error) {
	a, errA := fs.Stat(root, first[1:])
	b, errB := fs.Stat(root, second[1:])
	err := errors.Join(errA, errB)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil && a.ModTime().After(b.ModTime()), err
}

// Other names the lock manager that libvirt uses instead of the gate, now or from its next start, or returns "".
func (s State) Other() string { return cmp.Or(s.other(s.Loaded), s.other(s.Driver)) }

func (s State) other(driver string) string {
	switch {
	case driver == "", driver == Lockd && s.Gate:
		return ""
	case driver == Lockd:
		return "virtlockd"
	}
	return "its " + driver + " driver"
}

// NeedsRestart reports whether the running libvirt has not read the present configuration.
func (s State) NeedsRestart() bool { return s.Daemon != "" && (s.Loaded != s.Driver || s.Edited) }

// Announces reports whether libvirt announces the images of its guests to virtlockd or the gate, by their paths.
func (s State) Announces() bool {
	return s.Driver == Lockd && len(s.Overrides) == 0 && !s.NeedsRestart()
}
