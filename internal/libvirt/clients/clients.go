// Package clients finds out on whose behalf libvirt works. libvirt tells neither its hook nor its lock driver, but a client
// stays connected until it has the answer.
package clients

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Request is something for which libvirt opens the disks of a guest.
type Request struct {
	Guest, UUID string
	Running     bool // the guest runs, and gets another image; otherwise it starts
}

// isAppliance reports whether the guest is one that libguestfs starts for itself. It does so through libvirt on RHEL and Fedora.
func (r Request) isAppliance() bool { return strings.HasPrefix(r.Guest, "guestfs-") }

// A client that leaves during these checks has not made the request, because libvirt has not answered yet.
const (
	checks     = 8
	checkPause = 250 * time.Millisecond
)

// Finder examines the processes of a host.
type Finder struct {
	Proc string // where procfs is mounted
	Self int    // the PID of this daemon, whose own connections do not count
	// Connected is the function of that name.
	Connected func(proc string, daemon int) ([]Connection, error)
	After     func(time.Duration) <-chan time.Time
}

// MadeBy reports whether a program or one of its descendants has made a request for which libvirt is waiting. That is so if
// the command line of one of them asks for it, or if they are the only clients that can have made it.
// It fails if another client may have made it.
func (f Finder) MadeBy(ctx context.Context, program int, r Request) (bool, error) {
	all, err := readProcesses(f.Proc)
	if err != nil {
		return false, err
	}
	for pid := range all {
		if all.descends(pid, program) && readCommandLine(f.Proc, pid).asksFor(r) {
			return true, nil
		}
	}

	suspects, err := f.connections(all)
	if err != nil {
		return false, err
	}
	if r.isAppliance() {
		suspects = slices.DeleteFunc(suspects, func(c Connection) bool { return lacksLibguestfs(f.Proc, c.PID) })
	}
	isProgram := func(c Connection) bool { return all.descends(c.PID, program) }
	for check := 1; ; check++ {
		if !slices.ContainsFunc(suspects, isProgram) {
			return false, nil
		}
		other := slices.IndexFunc(suspects, func(c Connection) bool { return !isProgram(c) })
		if other < 0 {
			return true, nil
		}
		if check == checks {
			return false, fmt.Errorf("%s is connected to libvirt too", all.describe(suspects[other].PID))
		}

		select {
		case <-f.After(checkPause):
		case <-ctx.Done():
			return false, ctx.Err()
		}
		remaining, err := f.connections(all)
		if err != nil {
			return false, err
		}
		suspects = slices.DeleteFunc(suspects, func(c Connection) bool { return !slices.Contains(remaining, c) })
	}
}

// connections returns those of all clients but this daemon.
func (f Finder) connections(all processes) ([]Connection, error) {
	var found []Connection
	for pid, p := range all {
		if p.name != "libvirtd" && p.name != "virtqemud" {
			continue
		}
		connections, err := f.Connected(f.Proc, pid)
		if err != nil {
			return nil, fmt.Errorf("cannot list the clients of %s: %w", all.describe(pid), err)
		}
		found = append(found, connections...)
	}
	return slices.DeleteFunc(found, func(c Connection) bool { return c.PID == f.Self }), nil
}
