package registration

import (
	"slices"
	"time"

	"virtlvm/internal/base/model"
	"virtlvm/internal/san/lease"
)

// Run is the current or the last run of a guest. While it is open, only its host may declare it ended, unless sanlock
// reports that host lost. A free lock alone never proves a failure: the host may be about to record a shutdown.
type Run struct {
	// Wanted is set from a successful start, or from Want, until a deliberate stop, or the request for one.
	Wanted bool   `json:"wanted"`
	Serial uint64 `json:"serial"`
	Open   bool   `json:"open"`
	Host   Host   `json:"host"`
	// Starting is set during an automatic restart, until QEMU runs.
	Starting bool `json:"starting,omitempty"`
	// Started is the time of the latest successful start, by the clock of its host. Releases before 0.7.0 drop it.
	Started time.Time `json:"started,omitzero"`
	// Starter is the host whose cluster.start has yet to try the guest. No other host does, unless that one is lost.
	Starter Host `json:"starter,omitzero"`
	// End is the reason why the run was closed.
	End string `json:"end,omitempty"`
	// Attempts are the automatic restarts since the guest last ran stably. Of the failed ones, each host keeps its latest.
	Attempts []Attempt `json:"attempts,omitempty"`
}

// Host identifies the host of a run in the lockspace of the record.
type Host struct {
	Name       string `json:"name"`
	ID         int    `json:"id"`         // sanlock's; 0 if unknown
	Generation int64  `json:"generation"` // sanlock's; 0 if unknown
	Boot       string `json:"boot"`       // empty until a host that has received the guest takes over the run
	Watchdog   bool   `json:"watchdog"`
}

// Reasons for the end of a run, besides those of libvirt's release hook.
const (
	EndMigrated     = "migrated" // libvirt's
	EndShutdown     = "shutdown" // libvirt's
	EndCrashed      = "crashed"  // libvirt's
	EndSaved        = "saved"    // libvirt's; kept only while Run.Host has a valid managed-save image
	EndStopped      = "stopped"  // by a command while it was not running, or saved without a managed-save image
	EndHostFailed   = "host failed"
	EndHostShutdown = "host shut down"
	EndRebooting    = "rebooting" // its host is about to start it again
	EndRebootFailed = "reboot failed"
	EndEvacuated    = "evacuated" // its host has given it up
	EndPanicked     = "kernel panic"
	EndWatchdog     = "watchdog fired"
	EndUnmanaged    = "started on a host with an older release"
)

// Deliberate reports whether a reason means that the guest was stopped on purpose.
func Deliberate(reason string) bool {
	reverted := []string{"from snapshot", "from-snapshot", "snapshot"} // the first is that of the hook and of the guest's log
	return slices.Contains(append(reverted, EndShutdown, "destroyed", EndSaved, EndStopped, EndUnmanaged), reason)
}

// Begin opens a new run.
func (r *Run) Begin(h Host) {
	r.Serial++
	r.Open = true
	r.Starting = false
	r.Starter = Host{}
	r.Host = h
	r.End = ""
}

// Close ends the run.
func (r *Run) Close(reason string) {
	// An incomplete restart is a refusal, which does not count against the limit. If the host has failed meanwhile, it
	// does count: a guest that takes its host down must not be tried for ever.
	if r.Starting && reason != EndHostFailed {
		r.Refuse(r.Host.Name, "libvirt has not completed the start", true)
	}

	r.Open = false
	r.Starting = false
	r.End = reason
	if Deliberate(reason) {
		r.Wanted = false
		r.Starter = Host{}
	}
	if Deliberate(reason) || reason == EndEvacuated { // a guest that was working has all its restarts
		r.Attempts = nil
	}
}

// Stop cancels the restart of a guest that runs nowhere. A saved guest remains saved.
func (r *Run) Stop() {
	if r.SavedOn() != "" {
		r.Close(EndSaved)
	} else {
		r.Close(EndStopped)
	}
}

// Want makes the restart of a stopped guest due. It waits for the starter, unless that is zero.
func (r *Run) Want(starter Host) {
	r.Starter = starter
	if r.Wanted {
		return
	}

	r.Wanted = true
	r.Attempts = nil
	if r.Open { // only its host may close it
		return
	}
	r.Serial++ // the notes and tags about the stop refer to the run before
	if r.SavedOn() == "" {
		r.End = EndHostShutdown
	}
}

// Unwant undoes Want.
func (r *Run) Unwant() {
	r.Wanted = false
	r.Starter = Host{}
	if !r.Open {
		r.Stop()
	}
}

// awaitsStarter reports whether a host that is not lost is about to start the guest.
func (r *Run) awaitsStarter(table map[int]lease.Host) bool {
	if r.Starter == (Host{}) {
		return false
	}
	_, listed := r.Starter.In(table)
	lost, _ := r.Starter.Lost(table)
	return listed && !lost
}

// SavedOn returns the host that has a valid managed-save image of the guest, or "".
func (r *Run) SavedOn() string {
	if r.Open || r.End != EndSaved {
		return ""
	}
	return r.Host.Name
}

// IsShutOff reports whether the guest is neither running nor saved.
func (r *Run) IsShutOff() bool { return !r.Open && r.SavedOn() == "" }

// Save records a host's managed-save image in a closed run. A restart that is due remains due.
func (r *Run) Save(host string) {
	r.End = EndSaved
	if r.Host.Name != host {
		r.Host = Host{Name: host}
	}
}

// Unsave records that the managed-save image has gone. A restart that is due remains due.
func (r *Run) Unsave() {
	if r.Wanted {
		r.End = EndHostShutdown
	} else {
		r.End = EndStopped
	}
}

// In returns the entry of the host in a lockspace's table. The name identifies a host whose ID is unknown.
func (h Host) In(table map[int]lease.Host) (lease.Host, bool) {
	for id, entry := range table {
		foundByName := h.ID == 0 && entry.Name == h.Name
		if id == h.ID || foundByName {
			return entry, true
		}
	}
	return lease.Host{}, false
}

// Lost reports whether the host can no longer be running the guest: it is dead, or has rejoined the lockspace.
func (h Host) Lost(table map[int]lease.Host) (lost, rejoined bool) {
	entry, listed := h.In(table)
	if !listed {
		return false, false
	}

	rejoined = h.Generation > 0 && entry.Gen > h.Generation
	dead := entry.State == model.HostDead && entry.Gen >= h.Generation
	return rejoined || dead, rejoined
}

// Condition is the state of a guest with respect to automatic restarts.
type Condition string

// Conditions.
const (
	Disabled  Condition = "disabled"
	Stopped   Condition = "stopped"    // on purpose, or until cluster.start gets to it
	Protected Condition = "protected"  // running
	Waiting   Condition = "waiting"    // its host is failing, and its leases have not expired
	Due       Condition = "restarting" // any allowed host may start it
	Failed    Condition = "failed"     // the restarts are used up
	Unsafe    Condition = "blocked"    // its host is dead, but had no watchdog and may still be writing
)

// Condition evaluates the guest against the host table of its record's lockspace, which is nil if unknown.
func (g *Guest) Condition(table map[int]lease.Host) Condition {
	if g.HA == nil {
		return Disabled
	}

	run := g.Run
	host, _ := run.Host.In(table)
	lost, rejoined := run.Host.Lost(table)
	running := run.Open && !lost
	rebooting := run.End == EndRebooting && !lost && host.State == model.HostLive
	mayStillWrite := run.Open && !rejoined && !run.Host.Watchdog

	switch {
	case running && host.State == model.HostFail:
		return Waiting
	case running, rebooting:
		return Protected
	case !run.Wanted, run.awaitsStarter(table):
		return Stopped
	case mayStillWrite:
		return Unsafe
	case run.Restarts() >= g.HA.MaxRestarts:
		return Failed
	}
	return Due
}

// HasFailed reports whether the run has ended although nobody asked for that.
func (r Run) HasFailed() bool {
	return r.Wanted && !r.Open && !slices.Contains([]string{EndRebooting, EndMigrated, EndHostShutdown}, r.End)
}
