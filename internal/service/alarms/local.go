package alarms

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
	"virtlvm/internal/engine"
	"virtlvm/internal/san/lease"
)

// lateFactor times sanlock's io_timeout after the last renewal, the next one has failed or timed out.
const lateFactor = 3

// Observation is what a host knows without asking another.
type Observation struct {
	Alarms  []api.Alarm
	Ready   bool // the daemon has finished its first pass
	Partial bool // the monitor has not
	drainState
	// Hosts are the other hosts. Unless Complete is set, there may be more.
	Hosts    map[string]Membership
	Complete bool
}

// Membership is the state of a host in the lockspaces. The zero value is that of a host that is live, or in none.
type Membership struct {
	State model.HostState // HostFail or HostDead, if that is its state in VG
	VG    string
	Live  bool // in another lockspace
}

// Local observes this host. It runs no LVM command, and learns of a lost SAN from sanlock's own renewals.
type Local struct {
	Engine  *engine.Engine
	Status  func(context.Context) api.Status
	Sanlock func(context.Context) (lease.Daemon, error)
	Peers   func(context.Context) ([]string, error)
	// Monitored is monitor.Monitor.Alarms.
	Monitored func() (all []api.Alarm, complete bool)
	// SurveyInterval is how often the engine lists the VGs.
	SurveyInterval time.Duration

	lost sync.Map // names of the VGs whose renewals failed, until they succeed again
	due  sync.Map // for the VG of each joined lockspace, the time on sanlock's clock from which it must be listed
}

// Observe implements Options.Observe.
func (l *Local) Observe(ctx context.Context) Observation {
	ctx = view.Ensure(ctx)
	status := l.Status(ctx)
	o := Observation{Ready: status.Ready, Hosts: map[string]Membership{}}
	o.Drained = status.Drained
	o.Empty = status.Drained && status.Guests == 0
	peers, unread := l.Peers(ctx)
	tolerate.Log(ctx, "list the hosts", unread) // it fails only if the lockspaces cannot be read
	for _, name := range peers {
		o.Hosts[name] = Membership{}
	}
	hosts, err := l.Engine.Cluster.Hosts(ctx)
	for name, byVG := range hosts {
		if maps.DeleteFunc(byVG, l.Engine.Scope.Retired); len(byVG) > 0 {
			o.Hosts[name] = membership(byVG)
		}
	}
	delete(o.Hosts, status.Host)
	if status.Ready {
		faults := l.storageFaults(ctx, status)
		key := alarm.Lockspaces.KeyOf(alarm.About{Host: status.Host})
		if err != nil && !slices.ContainsFunc(status.Alarms, func(a api.Alarm) bool { return a.Key == key }) {
			faults = append(faults, alarm.Lockspaces.If(err, alarm.About{}))
		}
		o.Alarms = alarm.Render(status.Host, faults...)
		o.Complete = err == nil && len(faults) == 0
	}
	monitored, complete := l.Monitored()
	o.Alarms, o.Partial = slices.Concat(o.Alarms, status.Alarms, monitored), !complete
	if alarm.LacksStorage(status.Host, o.Alarms) {
		o.Alarms = slices.DeleteFunc(o.Alarms, func(a api.Alarm) bool { return alarm.Is(a, func(t *alarm.Type) bool { return t.Follows }) })
	}
	return o
}

func membership(byVG map[string]lease.Host) (m Membership) {
	for _, vg := range slices.Sorted(maps.Keys(byVG)) {
		if state := byVG[vg].State; state != model.HostFail && state != model.HostDead {
			m.Live = true
		} else if m.State == "" {
			m.State, m.VG = state, vg
		}
	}
	return m
}

// storageFaults reports the signs of a lost SAN that the status lacks. LVM omits a VG whose LUNs fail.
func (l *Local) storageFaults(ctx context.Context, status api.Status) (faults []*alarm.Problem) {
	managed := slices.DeleteFunc(slices.Clone(status.VGs), func(vg api.VG) bool { return !vg.InScope })
	if len(managed) == 0 {
		return append(faults, alarm.NoVG.Raise(alarm.About{}))
	}
	var sanlock lease.Daemon
	if slices.ContainsFunc(managed, func(vg api.VG) bool { return vg.LockType == "sanlock" }) {
		var err error
		sanlock, err = l.Sanlock(ctx)
		tolerate.Log(ctx, "query sanlock", err) // the lockspaces cannot be read either
	}
	inScope := l.Engine.Settings().Scope
	for vg, s := range sanlock.Spaces {
		if inScope(vg) && (s.Lost || s.LastSuccess > 0 && sanlock.Monotonic-s.LastSuccess > int64(lateFactor*s.IOTimeout)) {
			faults = append(faults, alarm.RenewalFailed.Raise(alarm.About{VG: vg}))
			l.lost.Store(vg, true)
		} else {
			l.lost.Delete(vg)
		}
	}
	for name := range l.lost.Range {
		vg, _ := name.(string)
		if inScope(vg) && !slices.ContainsFunc(managed, func(listed api.VG) bool { return listed.Name == vg }) {
			faults = append(faults, alarm.VGLost.Raise(alarm.About{VG: vg}))
		}
	}
	for _, vg := range l.vanished(status.VGs, sanlock) {
		if _, isReported := l.lost.Load(vg); inScope(vg) && !isReported {
			faults = append(faults, alarm.VGLost.Raise(alarm.About{VG: vg}))
		}
	}
	slices.SortStableFunc(faults, func(a, b *alarm.Problem) int { return cmp.Compare(a.VG, b.VG) })
	return faults
}

// vanished returns the VGs that LVM does not list although their lockspaces are joined, as after their metadata was overwritten.
// A removed VG leaves its lockspace first. A new one has its lockspace before it is listed, so a VG that this daemon has never
// seen is given time until the next survey, which can be postponed once.
func (l *Local) vanished(listed []api.VG, sanlock lease.Daemon) (names []string) {
	if !sanlock.Running { // or it has not answered
		return nil
	}
	for name := range l.due.Range {
		vg, _ := name.(string)
		if _, isJoined := sanlock.Spaces[vg]; !isJoined {
			l.due.Delete(vg)
		}
	}

	now := sanlock.Monotonic
	afterSurvey := now + int64((2*l.SurveyInterval + time.Minute).Seconds())
	for vg := range sanlock.Spaces {
		if slices.ContainsFunc(listed, func(v api.VG) bool { return v.Name == vg }) {
			l.due.Store(vg, now)
			continue
		}
		stored, _ := l.due.LoadOrStore(vg, afterSurvey)
		if due, _ := stored.(int64); now >= due {
			names = append(names, vg)
		}
	}
	return names
}
