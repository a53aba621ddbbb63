package gate

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// ErrExited means that the QEMU of a guest no longer exists.
var ErrExited = errors.New("its QEMU has exited")

// SleepingCPUs implements QEMU with the context switches of the vCPU threads. A thread that has woken is either still awake, or
// has been switched out again.
func (l ImageLocks) SleepingCPUs(guest Guest) (string, error) {
	dir := filepath.Join(l.Proc, strconv.Itoa(guest.PID), "task")
	threads, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return "", ErrExited
	}
	if err != nil {
		return "", err
	}

	var switches []string
	for _, thread := range threads {
		status, err := threadStatus(filepath.Join(dir, thread.Name()))
		if err != nil || !isCPU(status["Name"]) { // workers come and go, and a missing vCPU changes the result
			continue
		}
		count := status["voluntary_ctxt_switches"]
		if !strings.HasPrefix(status["State"], "S") || count == "" {
			return "", fmt.Errorf("thread %q of QEMU is not asleep", status["Name"])
		}
		switches = append(switches, thread.Name(), count, status["nonvoluntary_ctxt_switches"])
	}
	if len(switches) == 0 {
		return "", errors.New("no thread of QEMU is named as a vCPU")
	}
	return fmt.Sprintf("%x", sha256.Sum256([]byte(strings.Join(switches, " ")))), nil
}

// isCPU recognizes the names that QEMU gives its vCPU threads under libvirt, such as "CPU 0/KVM" and "ALL CPUs/TCG".
func isCPU(name string) bool {
	return strings.HasPrefix(name, "CPU ") || strings.HasPrefix(name, "ALL CPUs/")
}

// threadStatus returns the fields of proc_pid_status(5). The kernel prints the state before the context switches.
func threadStatus(dir string) (map[string]string, error) {
	text, err := os.ReadFile(filepath.Join(dir, "status"))
	if err != nil {
		return nil, err
	}
	fields := map[string]string{}
	for line := range strings.Lines(string(text)) {
		name, value, _ := strings.Cut(line, ":")
		fields[name] = strings.TrimSpace(value)
	}
	return fields, nil
}
