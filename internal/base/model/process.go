package model

import (
	"fmt"
	"strings"
)

// Process is a program that `virtlvm run` has started. PID and Start identify it within one boot.
type Process struct {
	PID     int
	Start   uint64 // in clock ticks since boot
	Program string // for messages
}

const (
	ownerProcess  = "process "
	processFormat = ownerProcess + "%d %d %q"
)

// Owner returns the owner of the process's holds.
func (p Process) Owner() string { return fmt.Sprintf(processFormat, p.PID, p.Start, p.Program) }

// String names the process in messages.
func (p Process) String() string { return fmt.Sprintf("%q (virtlvm run, pid %d)", p.Program, p.PID) }

// IsProcess reports whether the owner of a hold is a Process.
func IsProcess(owner string) bool { return strings.HasPrefix(owner, ownerProcess) }

// ProcessOf parses the result of Process.Owner; ok is false for another owner.
func ProcessOf(owner string) (p Process, ok bool) {
	if !IsProcess(owner) {
		return p, false
	}
	_, err := fmt.Sscanf(owner, processFormat, &p.PID, &p.Start, &p.Program)
	return p, err == nil
}
