package lease

import (
	"context"
	"errors"
	"strings"

	"virtlvm/internal/base/run"
)

// Daemon is the status of the sanlock daemon and its lockspaces.
type Daemon struct {
	Running     bool
	HostName    string // the effective our_host_name
	UseWatchdog bool
	// NoHelper is set if the process through which it stops the users of a lost lockspace has died. It is never replaced.
	NoHelper bool
	// WatchdogTimeout is watchdog_fire_timeout in seconds, which must be the same on all hosts; 0 if unknown.
	WatchdogTimeout int
	// IOTimeout is the default io_timeout of lockspaces in seconds; 0 if unknown.
	IOTimeout int
	Version   string
	Monotonic int64            // its clock, seconds of CLOCK_MONOTONIC
	Spaces    map[string]Space // LVM lockspaces, by VG
}

// Space is the renewal state of a lockspace on this host. Times are in seconds of CLOCK_MONOTONIC.
type Space struct {
	HostID      int
	IOTimeout   int // seconds; half the renewal interval
	AlignSize   int64
	LastOK      bool // the last renewal succeeded
	LastSuccess int64
	// Lost is set if sanlock has abandoned the lockspace and is terminating its users.
	Lost bool
}

// Daemon runs `sanlock client status -D` (print_state_daemon and print_state_lockspace in sanlock's cmd.c). A stopped
// daemon is not an error.
func (r *Reader) Daemon(ctx context.Context) (Daemon, error) {
	out, err := r.status(ctx, "status", "-D")
	if _, ok := errors.AsType[*run.ExitError](err); ok {
		return Daemon{}, nil
	}
	if err != nil {
		return Daemon{}, wrapError(err, "cannot query the sanlock status")
	}
	return ParseDaemon(out)
}

// ParseDaemon reads the output of `sanlock client status -D`:
//
//	daemon kvm-a
//	    our_host_name=kvm-a
//	    use_watchdog=1
//	s lvm_VG:HOST-ID:PATH:OFFSET
//	    renewal_last_result=1
//
// Keys that are not needed, clients and resources are skipped.
func ParseDaemon(out string) (Daemon, error) {
	d := Daemon{Spaces: map[string]Space{}}
	vg := ""
	section := byte(0)
	for line := range strings.Lines(out) {
		f := strings.Fields(line)
		if len(f) == 0 {
			continue
		}
		if line[0] != ' ' {
			section, vg = f[0][0], ""
			switch {
			case f[0] == "daemon" && len(f) == 2:
				d.Running, d.HostName = true, f[1]
			case f[0] == "s" && len(f) > 1:
				name, rest, _ := strings.Cut(f[1], ":")
				var ours bool
				if vg, ours = strings.CutPrefix(name, lockspacePrefix); !ours {
					continue
				}
				text, _, _ := strings.Cut(rest, ":")
				id, err := number(text)
				if err != nil || id <= 0 {
					return Daemon{}, parseError("cannot parse a sanlock lockspace: %s", quoted(line))
				}
				d.Spaces[vg] = Space{HostID: int(id), Lost: f[len(f)-1] == "REM"}
			}
			continue
		}
		key, value, _ := strings.Cut(f[0], "=")
		switch {
		case section == 'd':
			d.set(key, value)
		case section == 's' && vg != "":
			s := d.Spaces[vg]
			s.set(key, value)
			d.Spaces[vg] = s
		}
	}
	if !d.Running {
		return Daemon{}, parseError("cannot parse the output of sanlock client status: %s", quoted(firstLine(out)))
	}
	return d, nil
}

func (d *Daemon) set(key, value string) {
	switch key {
	case "use_watchdog":
		d.UseWatchdog = value == "1"
	case "helper_kill_fd":
		d.NoHelper = value == "-1"
	case "watchdog_fire_timeout":
		seconds, _ := number(value) //nolint:errcheck // 0 selects the default
		d.WatchdogTimeout = int(seconds)
	case "io_timeout":
		seconds, _ := number(value) //nolint:errcheck // 0 selects the default
		d.IOTimeout = int(seconds)
	case "version_str":
		d.Version = value
	case "monotime":
		d.Monotonic, _ = number(value) //nolint:errcheck // 0 if unknown
	}
}

func (s *Space) set(key, value string) {
	n, _ := number(value) //nolint:errcheck // 0 for errors, which are negative
	switch key {
	case "renew_fail", "space_dead", "killing_pids":
		s.Lost = s.Lost || value != "0"
	case "renewal_last_result":
		s.LastOK = n == 1
	case "io_timeout":
		s.IOTimeout = int(n)
	case "align_size":
		s.AlignSize = n
	case "renewal_last_success":
		s.LastSuccess = n
	}
}

// Renewal is one renewal of a host lease, with the failures up to the next renewal.
type Renewal struct {
	At               int64 // seconds of CLOCK_MONOTONIC
	Read, Write      int   // milliseconds
	Timeouts, Errors int   // failed attempts before the next renewal
}

// Renewals returns sanlock's renewal history, one hour by default, oldest first. It runs `sanlock client renewal`
// (print_state_renewal in sanlock's cmd.c).
func (r *Reader) Renewals(ctx context.Context, vg string) ([]Renewal, error) {
	out, err := r.sanlock(ctx, "client", "renewal", "-s", lockspacePrefix+vg)
	if err != nil {
		return nil, wrapError(err, "cannot read the lease renewal history of %s", vg)
	}
	var all []Renewal
	for line := range strings.Lines(out) {
		var n Renewal
		for word := range strings.FieldsSeq(line) {
			key, value, _ := strings.Cut(word, "=")
			v, err := number(value)
			if err != nil {
				return nil, parseError("cannot parse a sanlock renewal record: %s", quoted(line))
			}
			switch key {
			case "timestamp":
				n.At = v
			case "read_ms":
				n.Read = int(v)
			case "write_ms":
				n.Write = int(v)
			case "next_timeouts":
				n.Timeouts = int(v)
			case "next_errors":
				n.Errors = int(v)
			}
		}
		if n.At > 0 {
			all = append(all, n)
		}
	}
	return all, nil
}

// Lockspace is a lockspace that lvmlockd has joined.
type Lockspace struct {
	VG, Type string
	HostID   int
	// GlobalLock is set if the VG's lease area contains the LVM global lock.
	GlobalLock bool
	// Killed is set if access to the leases was lost, so this host can no longer lock anything in the VG.
	Killed bool
	// Changing is set while lvmlockd is joining or leaving it.
	Changing bool
}

// Lockspaces runs `lvmlockctl --info --dump` (print_lockspace in lvmlockd-core.c). down is set if lvmlockd is not
// running.
func (r *Reader) Lockspaces(ctx context.Context) (all []Lockspace, down bool, err error) {
	out, down, err := r.lvmlockctl(ctx, "--info", "--dump")
	if err != nil {
		return nil, down, wrapError(err, "cannot read this host's lockspaces")
	}
	for line := range strings.Lines(out) {
		f := strings.Fields(line)
		if len(f) == 0 || f[0] != "info=ls" {
			continue
		}
		var l Lockspace
		for _, word := range f {
			key, value, _ := strings.Cut(word, "=")
			switch key {
			case "vg_name":
				l.VG = value
			case "lm_type":
				l.Type = value
			case "host_id":
				id, err := number(value)
				if err != nil {
					return nil, false, parseError("cannot parse an lvmlockd lockspace: %s", quoted(line))
				}
				l.HostID = int(id)
			case "kill_vg":
				l.Killed = value != "0"
			case "create_done":
				l.Changing = l.Changing || value == "0"
			case "thread_stop":
				l.Changing = l.Changing || value != "0"
			case "sanlock_gl_enabled":
				l.GlobalLock = value == "1"
			}
		}
		if l.VG != "" && l.VG != noVG {
			all = append(all, l)
		}
	}
	return all, down, nil
}

// DiskHosts returns the names of all hosts, live or not, that have a host lease in a VG, by host ID. It needs the
// device of the lease volume but not a started lockspace.
func (r *Reader) DiskHosts(ctx context.Context, vg string) (map[int]string, error) {
	rows, err := r.hostLeases(ctx, vg)
	if err != nil {
		return nil, wrapError(err, "cannot read the hosts of %s from disk", vg)
	}
	names := map[int]string{}
	for _, row := range rows {
		if row.delta && row.timestamp != 0 {
			names[row.owner] = row.resource
		}
	}
	return names, nil
}
