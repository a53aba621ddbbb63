package run

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// Places in /proc/PID/stat after the closing parenthesis of the program's name, which
// is field 2 (proc_pid_stat(5)): the state is field 3, the number of threads field 20, the start time field 22.
const (
	statState   = 0
	statThreads = 20 - 3
	statStart   = 22 - 3
)

// ProcessStart returns when the process began, in clock ticks since boot. Together with
// the pid it names one process for as long as the host is up.
func ProcessStart(pid int) (uint64, error) {
	_, start, err := processStat(pid)
	return start, err
}

// ProcessAlive reports whether the process with this PID and start time is running. A zombie is not,
// because it holds no locks or devices. If /proc is unreadable, the process is assumed to be alive.
func ProcessAlive(pid int, start uint64) bool {
	// A thread that calls execve replaces the main thread, and one read can see the latter disappear.
	for range 2 {
		if seemsAlive(pid, start) {
			return true
		}
	}
	return false
}

func seemsAlive(pid int, start uint64) bool {
	state, at, err := processStat(pid)
	if err != nil {
		return !gone(err)
	}
	return at == start && state != 'Z' && state != 'X'
}

// errNoProcess is a pid that no process can have.
var errNoProcess = errors.New("invalid process ID")

// gone distinguishes a missing process from a failure to inspect it.
func gone(err error) bool {
	return errors.Is(err, os.ErrNotExist) || errors.Is(err, errNoProcess) || errors.Is(err, syscall.ESRCH)
}

// processStat reads state and start time from /proc/PID/stat.
func processStat(pid int) (state byte, start uint64, err error) {
	if pid <= 0 {
		return 0, 0, fmt.Errorf("cannot inspect process %d: %w", pid, errNoProcess)
	}
	data, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	if err != nil {
		return 0, 0, fmt.Errorf("cannot inspect process %d: %w", pid, err)
	}
	state, start, err = ParseStat(data)
	if err != nil {
		return 0, 0, fmt.Errorf("cannot inspect process %d: %w", pid, err)
	}
	return state, start, nil
}

// ParseStat parses /proc/PID/stat. The last parenthesis ends the program's name, which may itself contain spaces and
// parentheses.
func ParseStat(data []byte) (state byte, start uint64, err error) {
	end := bytes.LastIndexByte(data, ')')
	if end < 0 {
		return 0, 0, errors.New("its stat file has no name")
	}
	fields := bytes.Fields(data[end+1:])
	if len(fields) <= statStart || len(fields[statState]) != 1 {
		return 0, 0, errors.New("its stat file is truncated")
	}
	start, err = strconv.ParseUint(string(fields[statStart]), 10, 64)
	if err != nil {
		return 0, 0, fmt.Errorf("its stat file has no start time: %w", err)
	}
	state = fields[statState][0]
	if threads, _ := strconv.Atoi(string(fields[statThreads])); threads > 1 && state == 'Z' { //nolint:errcheck // the kernel writes a number
		state = 'R' // only the main thread has exited
	}
	return state, start, nil
}

// Process identifies a process by PID and start time, in clock ticks since boot, to detect PID reuse.
type Process struct {
	PID   int
	Start uint64
}

// FindProcesses lists the running processes whose command line is argv, the program given
// by its name or by a path that ends in it. Implied arguments are optional, because an earlier
// version may have started the process without them.
func FindProcesses(argv []string) []Process {
	entries, err := os.ReadDir("/proc")
	if err != nil || len(argv) == 0 {
		return nil
	}
	cmd := Cmd{Name: argv[0], Args: argv[1:]}
	forms := [][]string{cmd.Args, slices.Concat(cmd.Args, cmd.settingArgs()), slices.Concat(cmd.Args, cmd.ImpliedArgs())}
	var all []Process
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		data, err := os.ReadFile(filepath.Join("/proc", e.Name(), "cmdline"))
		if err != nil || len(data) == 0 {
			continue
		}
		line := strings.Split(strings.TrimSuffix(string(data), "\x00"), "\x00")
		hasArgs := func(args []string) bool { return slices.Equal(line[1:], args) }
		if filepath.Base(line[0]) != argv[0] || !slices.ContainsFunc(forms, hasArgs) {
			continue
		}
		if start, err := ProcessStart(pid); err == nil {
			all = append(all, Process{pid, start})
		}
	}
	return all
}
