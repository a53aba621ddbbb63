package crash

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// EndReason returns why a guest's latest QEMU has ended according to its log, in libvirt's words, or "".
func (f Finder) EndReason(guest string) string {
	return endReason(readTail(filepath.Join(f.Root+LogDir, filepath.Base(guest)+".log"), time.Time{}))
}

// LacksEnd reports whether a guest has a log that ends before its latest QEMU did, as on a full disk.
func (f Finder) LacksEnd(guest string) bool {
	lines := readTail(filepath.Join(f.Root+LogDir, filepath.Base(guest)+".log"), time.Time{})
	return len(lines) > 0 && endReason(lines) == ""
}

// endReason returns the first reason after the last start. libvirt also logs one for each refused start.
func endReason(lines []string) (reason string) {
	for _, line := range slices.Backward(lines) {
		m := libvirtLine.FindStringSubmatch(line)
		if m == nil {
			continue
		}
		if strings.HasPrefix(m[2], "starting up") {
			break
		}
		if logged, stopped := strings.CutPrefix(m[2], "shutting down, reason="); stopped {
			reason = logged
		}
	}
	return reason
}

// signalLine is what QEMU logs before it exits for a signal (qemu_kill_report in system/runstate.c).
var signalLine = regexp.MustCompile(`terminating on signal (\d+) from pid (\d+) \((.*)\)`)

// ForeignSignal describes the signal that has ended a guest's latest QEMU, unless libvirt has sent it. libvirt reports such an end
// as a shutdown. libvirtPID is that of its daemon.
func (f Finder) ForeignSignal(guest string, libvirtPID int) string {
	return foreignSignal(readTail(filepath.Join(f.Root+LogDir, filepath.Base(guest)+".log"), time.Time{}), libvirtPID)
}

func foreignSignal(lines []string, libvirtPID int) string {
	var first []string // of the latest run
	for _, line := range slices.Backward(lines) {
		if m := libvirtLine.FindStringSubmatch(line); m != nil && strings.HasPrefix(m[2], "starting up") {
			break
		}
		if m := signalLine.FindStringSubmatch(line); m != nil {
			first = m
		}
	}
	if first == nil || endReason(lines) != "shutdown" {
		return ""
	}
	// A confined QEMU cannot read the name of the sender, and a restarted libvirt has another PID.
	program := filepath.Base(first[3])
	if first[2] == strconv.Itoa(libvirtPID) || program == "libvirtd" || program == "virtqemud" {
		return ""
	}
	return fmt.Sprintf("signal %s from process %s (%s)", first[1], first[2], first[3])
}
