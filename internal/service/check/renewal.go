package check

import (
	"maps"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/san/lease"
)

// checkRenewal checks the host leases, which are renewed every 2 x io_timeout and expire after 8 x
// io_timeout.
func checkRenewal(f *Facts) Result {
	d := f.Sanlock.Value
	if f.Sanlock.Err != nil || !d.Running {
		return skip("sanlock is not running")
	}
	if len(d.Spaces) == 0 {
		return skip("no lockspace is started")
	}
	const fix = "check the storage and its paths ('multipath -ll', 'journalctl -u sanlock')"
	var found findings
	for _, l := range f.Lockspaces.Value {
		if l.Killed {
			found.fail("stop its guests, then run "+
				api.Advise("lvmlockctl --drop %s", l.VG).String(), "access to the leases of %s was lost; this host "+
				"no longer holds its locks", l.VG)
		}
	}
	for _, vg := range slices.Sorted(maps.Keys(d.Spaces)) {
		s := d.Spaces[vg]
		late := d.Monotonic - s.LastSuccess
		switch {
		case s.Lost:
			found.fail(fix, "sanlock has lost the lockspace of %s and is terminating its users", vg)
			continue
		case !s.LastOK:
			found.fail(fix, "the last renewal in %s failed; the lease was renewed %s ago and expires after %s", vg, seconds(late), seconds(int64(8*s.IOTimeout)))
			continue
		}
		history := f.Renewals[vg]
		if history.Err != nil {
			found.warn("", "%s", history.Err)
			continue
		}
		trouble(&found, vg, s, history.Value, d.Monotonic, fix)
	}
	return found.result("")
}

// trouble evaluates the renewal history of a lockspace.
func trouble(found *findings, vg string, s lease.Space, history []lease.Renewal, now int64, fix string) {
	bad, slow, last, slowest := 0, 0, int64(0), 0
	for _, r := range history {
		took := r.Read + r.Write
		switch {
		case r.Timeouts+r.Errors > 0:
			bad += r.Timeouts + r.Errors
			last = r.At
		case s.IOTimeout > 0 && took > s.IOTimeout*1000/2:
			slow++
			slowest = max(slowest, took)
		}
	}
	if bad > 0 {
		found.warn(fix, "%d recent renewals in %s failed, the last about %s ago", bad, vg, seconds(now-last))
	}
	if slow > 0 {
		found.warn(fix, "%d of the last %d renewals in %s were slow (up to %.1f s; the I/O timeout is %d s)", slow, len(history), vg, float64(slowest)/1000, s.IOTimeout)
	}
}

func seconds(n int64) string { return (time.Duration(max(n, 0)) * time.Second).String() }
