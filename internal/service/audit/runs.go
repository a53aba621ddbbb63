package audit

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/clusterlog"
	"virtlvm/internal/engine/lifecycle"
	"virtlvm/internal/libvirt/running"
)

// Each start and each end of a run gets one entry, whose ID follows from the run. It is stored before the hook returns, so neither a
// repeated call nor the death of the daemon adds or loses one.

// Restart is an automatic restart.
type Restart struct {
	Text string
	From string // the host of the last run
	// HostWorked is when that host was last known to work, if it has failed. The crash may not be in the log yet.
	HostWorked time.Time
}

// Started implements lifecycle.Witness.
func (v *Libvirt) Started(ctx context.Context, call api.HookCall, run running.Run) {
	if strings.HasPrefix(call.Guest, api.TestGuestPrefix) {
		return
	}
	start := action{api.LogLibvirtStart, call.Guest, call.UUID}
	e := start.entry()
	e.ID = "start/" + run.ID
	restart, isRestarting := v.Restart(call.Guest, call.UUID)
	e.DownSeconds = v.downSeconds(ctx, call.UUID, isRestarting)

	switch by := v.actorOf(ctx, start); {
	case isRestarting:
		e = asEvent(e, api.LogGuestRestarted, restart.Text)
		e.Hosts = []string{restart.From}
		if e.DownSeconds == 0 && !restart.HostWorked.IsZero() {
			e.DownSeconds = v.secondsSince(restart.HostWorked)
		}
	case by.Ours:
		e = asEvent(e, api.LogGuestStarted, "started "+call.Guest)
	default:
		e.User = by.User
		e.Result = api.AuditSucceeded
		e.Detail = by.client()
	}
	v.Log.record(e)
}

// downSeconds returns the length of the outage that a start ends, if it is automatic or follows a crash.
func (v *Libvirt) downSeconds(ctx context.Context, uuid string, isAutomatic bool) int64 {
	last, err := v.Log.History.LastChange(uuid)
	tolerate.Log(ctx, "read the log", err)
	if isOutage := clusterlog.IsCrash(last) || (isAutomatic && clusterlog.IsEnd(last)); !isOutage {
		return 0
	}
	return v.secondsSince(last.Time)
}

func (v *Libvirt) secondsSince(t time.Time) int64 {
	return max(int64(v.Log.Now().Sub(t).Round(time.Second).Seconds()), 1)
}

// Ended implements lifecycle.Witness.
func (v *Libvirt) Ended(ctx context.Context, call api.HookCall, end lifecycle.End) {
	hasArrived := v.endArrival(call.UUID, end)
	if !hasArrived || end.WasCopy || strings.HasPrefix(call.Guest, api.TestGuestPrefix) {
		return
	}
	run := end.Run
	stop := action{api.LogLibvirtStop, call.Guest, call.UUID}
	e := stop.entry()
	runID := cmp.Or(run.ID, fmt.Sprintf("%s/%s/%d", call.UUID, call.Stamp.BootID, call.Stamp.UptimeMillis))
	e.ID = "end/" + runID
	if call.Spooled {
		e.Time = v.Log.Now().Add(-v.Age(call.Stamp))
	}

	hasFailed := end.Corrected == running.EndCrashed || run.End == running.EndCrashed || run.End == running.EndFailed
	how := cmp.Or(run.Failure, "libvirt's reason is "+cmp.Or(run.End, api.Unknown))
	switch {
	case hasFailed && v.HasCrashed(call.UUID):
		e = asEvent(e, api.LogGuestStopped, call.Guest+" has stopped: "+how)
		e.ID = clusterlog.EndAfterMishap + runID
	case hasFailed:
		e = asEvent(e, api.LogGuestCrashed, call.Guest+" has crashed: "+how)
	default:
		e = stopEntry(e, v.actorOf(ctx, stop), run)
	}
	v.Log.record(e)
}

// stopEntry completes the entry of an end that libvirt takes for deliberate.
func stopEntry(e api.LogEntry, by actor, run running.Run) api.LogEntry {
	if by.Ours {
		return asEvent(e, api.LogGuestStopped, strings.TrimSuffix("stopped "+e.Object+" ("+run.End+")", " ()"))
	}
	e.User = by.User
	e.Result = api.AuditSucceeded
	e.Detail = by.client()
	if mayBeGuest := !by.Virsh && (run.End == "shutdown" || run.End == ""); mayBeGuest {
		e.Detail += ", or by the guest"
	}
	e.Detail = strings.TrimSuffix(e.Detail+": "+run.Failure, ": ")
	return e
}

func asEvent(e api.LogEntry, eventType, detail string) api.LogEntry {
	e.Event = true
	e.Type = eventType
	e.Detail = detail
	return e
}

// actorOf returns what an earlier call of the hook has found, if this daemon has received it.
func (v *Libvirt) actorOf(ctx context.Context, a action) actor {
	v.mu.Lock()
	earlier := v.attempts[a.UUID]
	v.mu.Unlock()
	if earlier != nil && earlier.Command == a.Command {
		return earlier.actor()
	}
	return v.localActor(ctx, a)
}
