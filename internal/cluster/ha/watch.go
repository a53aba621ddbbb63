package ha

import (
	"context"
	"maps"
	"slices"
	"time"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/task"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/san/lease"
)

// tables are the host tables of the lockspaces that can be read, by VG.
type tables map[string]map[int]lease.Host

// guest is a guest with automatic restart whose record and host table are readable.
type guest struct {
	*registration.Entry
	table     map[int]lease.Host
	condition registration.Condition
}

// guests evaluates the entries.
func (t tables) guests(entries []registration.Entry) (all []guest) {
	for i := range entries {
		e := &entries[i]
		if table := t[e.Volume.VG]; e.Guest != nil && e.Guest.HA != nil && e.Err == nil && table != nil {
			all = append(all, guest{e, table, e.Guest.Condition(table)})
		}
	}
	return all
}

// stage is how far a guest is from running.
type stage int

const (
	down      stage = iota // and not to be restarted
	undecided              // its host is failing, or sanlock has not observed it yet, as after a cold start
	due
	starting
	up
)

func (g guest) stage() stage {
	switch g.condition {
	case registration.Due:
		return due
	case registration.Waiting:
		return undecided
	case registration.Protected:
		if host, _ := g.Guest.Run.Host.In(g.table); host.State == model.HostUnknown {
			return undecided
		} else if g.Guest.Run.Starting {
			return starting
		}
		return up
	default:
		return down
	}
}

// watch reads the state of the cluster from the shared storage. While nothing changes, it reads no record.
type watch struct {
	tables   tables
	joinedAt time.Duration            // uptime at which a host was last seen to have joined a lockspace
	rejoinAt map[string]time.Duration // uptime of the next attempt to start a VG's lockspace
	due      map[string]bool          // UUIDs, at the last read
	// seenLive has, by VG, the hosts that have renewed their leases since the last one joined.
	seenLive map[string]map[string]bool
}

// noteLive updates seenLive. hasJoined is set if the members of the lockspace have changed.
func (w *watch) noteLive(vg string, table map[int]lease.Host, hasJoined bool) {
	if w.seenLive == nil {
		w.seenLive = map[string]map[string]bool{}
	}
	if hasJoined || w.seenLive[vg] == nil {
		w.seenLive[vg] = map[string]bool{}
	}
	for _, h := range table {
		if h.State == model.HostLive {
			w.seenLive[vg][h.Name] = true
		}
	}
}

// sawDeath reports whether the host of a guest has died after the last host joined. All hosts then count from the same renewal.
func (w *watch) sawDeath(g guest) bool {
	host, _ := g.Guest.Run.Host.In(g.table)
	return host.State == model.HostDead && w.seenLive[g.Volume.VG][host.Name]
}

// read refreshes the host tables, and then the records, of the VGs with protected guests or placement rules. The
// order matters: a record that is read after its host's death contains the last thing that host did.
func (w *watch) read(ctx context.Context, e *env.Env, r Registry) []registration.Entry {
	entries, before := r.Entries(), w.tables
	changing, failure := w.changing(entries)
	w.tables = tables{}
	reread := false
	for vg, uuids := range changing {
		table, err := r.Hosts(task.TickView(ctx), vg)
		same := maps.EqualFunc(table, before[vg], func(a, b lease.Host) bool { return a.Gen == b.Gen })
		if !same {
			w.joinedAt = e.Uptime()
		}
		w.noteLive(vg, table, !same)
		var stalled error
		if err != nil || failure || !same || !maps.EqualFunc(table, before[vg], func(a, b lease.Host) bool { return a.State == b.State }) {
			stalled, reread = r.Reread(ctx, vg), true
		} else if len(uuids) > 0 {
			stalled, reread = r.Reread(ctx, vg, uuids...), true
		}
		switch {
		case stalled != nil:
		case err == nil:
			w.tables[vg] = table
		default:
			w.rejoin(ctx, e, r, vg)
		}
	}
	if reread {
		return r.Entries()
	}
	return entries
}

// changing returns the records that are expected to change, for each VG with protected guests or placement rules. It also
// reports whether a guest has failed since the last read, whose placement depends on where all others run.
func (w *watch) changing(entries []registration.Entry) (byVG map[string][]string, failure bool) {
	byVG = map[string][]string{}
	known := w.due
	w.due = map[string]bool{}
	for i := range entries {
		e := &entries[i]
		isProtected := e.Guest != nil && e.Guest.HA != nil
		if !isProtected && e.Rules().IsZero() {
			continue
		}
		uuids, isDue := byVG[e.Volume.VG], e.Guest.Condition(w.tables[e.Volume.VG]) == registration.Due
		if isDue || e.Err != nil || e.Guest.Run.Starting {
			uuids = append(uuids, e.UUID)
		}
		if byVG[e.Volume.VG] = uuids; isDue {
			w.due[e.UUID], failure = true, failure || !known[e.UUID] && !e.Guest.Run.Open
		}
	}
	return byVG, failure
}

// rejoin brings this host back once its storage responds again. If all hosts have lost it, nobody else can restart
// the guests.
func (w *watch) rejoin(ctx context.Context, e *env.Env, r Registry, vg string) {
	readable := slices.ContainsFunc(r.Entries(), func(e registration.Entry) bool { return e.Volume.VG == vg && e.Err == nil })
	isNeeded := slices.ContainsFunc(r.Entries(), func(e registration.Entry) bool {
		return e.Volume.VG == vg && e.Guest != nil && e.Guest.HA != nil
	})
	if !readable || !isNeeded || e.Uptime() < w.rejoinAt[vg] {
		return
	}
	if err := r.Rejoin(ctx, vg); err != nil {
		e.Log.Warn("cannot start the lockspace for automatic restarts; will retry", "vg", vg, "err", err)
		if w.rejoinAt == nil {
			w.rejoinAt = map[string]time.Duration{}
		}
		w.rejoinAt[vg] = e.Uptime() + time.Minute
	}
}
