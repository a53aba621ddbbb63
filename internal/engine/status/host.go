// Package status provides read-only views of the engine and reports out-of-band changes.
package status

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/health"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/lifecycle"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/engine/migration"
	"virtlvm/internal/engine/volume"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
	"virtlvm/internal/san/lvm"
)

// Reporter builds the read-only views of this host.
type Reporter struct {
	*env.Env
	Signals    *env.Signals
	Holds      *hold.Table
	Health     *health.Board
	Queues     *executor.Queues
	Executor   *executor.Executor
	Scope      *locking.Scope
	Locks      *locking.Locks
	Contention *locking.Contention
	Observer   *inventory.Observer
	Catalog    *inventory.Catalog
	Preflight  *migration.Preflight
	Tracker    *lifecycle.Tracker
	Inspector  *volume.Inspector
	Started    time.Time
	Journal    env.Journal
	LVM        env.LVM
	Guests     env.Guests
	Disks      *domain.Walker
	Unopened   func(ctx context.Context, since time.Time) ([]Unopened, error)
	// Incidents, if set, reads the recent events from the log.
	Incidents func(context.Context) ([]api.Incident, error)

	used      sync.Map     // by VG name: the used bytes of its thin volumes, by ID
	estimates sync.Map     // by VG name: the last result of reclaimable
	surveys   atomic.Int64 // counts the calls of SurveySpace
}

// Status returns an overview of this host. It runs only lvmlockctl and, if guests are running, journalctl.
func (rp *Reporter) Status(ctx context.Context) api.Status {
	s := rp.StatusWithoutEvents(ctx)
	if s.Guests > 0 {
		s.Events = rp.unopened(ctx)
	}
	if rp.Incidents != nil {
		logged, err := rp.Incidents(ctx)
		tolerate.Log(ctx, "read the recent events", err) // 'virtlvm log' reports that
		s.Events = append(s.Events, logged...)
	}
	slices.SortStableFunc(s.Events, func(a, b api.Incident) int { return b.At.Compare(a.At) })
	return s
}

// StatusWithoutEvents runs only lvmlockctl.
func (rp *Reporter) StatusWithoutEvents(ctx context.Context) api.Status {
	s := api.Status{
		Host: rp.Host, BootID: rp.BootID, Started: rp.Started, Ready: rp.Signals.Ready(), BreakGlass: rp.Settings().BreakGlass(),
		Database: "ok", Lockd: "ok", VGs: []api.VG{}, Problems: []string{},
	}
	if err := rp.Journal.Health(ctx); err != nil {
		s.Database = api.OneLine(err.Error())
	}
	now, observeErr := rp.Observer.Observe(ctx)
	switch {
	case observeErr != nil:
		s.Lockd = api.OneLine(observeErr.Error())
	case !now.Locks.LockdRunning:
		s.Lockd = "lvmlockd is not running"
	}
	if snap, err := rp.Guests.Observe(); err == nil {
		for _, g := range snap.ByUUID {
			if g.Alive != running.Gone {
				s.Guests++
			}
		}
	}
	s.Pending = rp.Health.Pending()
	s.Holds = rp.countHolds()
	for _, vg := range rp.Scope.VGs() {
		s.VGs = append(s.VGs, rp.vgView(vg, now, observeErr))
	}
	longHeld := alarm.Render(rp.Host, rp.Contention.LongHeld(now.Locks.Metadata)...)
	alarm.AddProblems(&s, slices.Concat(rp.Health.Alarms(), rp.SpaceAlarms(), longHeld)...)
	return s
}

// LockHolders describes the programs for which LVM has waited in vain. It runs no program.
func (rp *Reporter) LockHolders() []string { return rp.Contention.Reported() }

// countHolds counts the holds by wanted mode.
func (rp *Reporter) countHolds() (n api.HoldCounts) {
	for h := range rp.Holds.All() {
		if h.Owner == model.OwnerRetained && h.Phase == model.PhaseHeld {
			n.Retained++
		}
		switch h.Wanted() {
		case model.ModeEX:
			n.Exclusive++
		case model.ModeSH:
			n.Shared++
		default:
			n.Ending++
		}
	}
	return n
}

// vgView returns the status of one VG.
func (rp *Reporter) vgView(vg lvm.VG, now inventory.Observation, observeErr error) api.VG {
	inScope, err := rp.Scope.Manages(vg.Name, vg.LockType)
	v := api.VG{Name: vg.Name, UUID: vg.UUID, LockType: vg.LockType, InScope: inScope && err == nil, Lockspace: "unknown", Volumes: vg.Volumes}
	if observeErr == nil {
		v.Lockspace = "stopped"
		if now.Started(vg.Name) {
			v.Lockspace = "started"
		}
	}
	if vg.LockType == "none" {
		v.Lockspace = "-"
	}
	if now.Claimed[vg.Name] {
		v.Lockspace = "claims"
	}
	held := map[model.VolumeID]bool{}
	for h := range rp.Holds.All() {
		if h.Volume.VG == vg.UUID {
			held[h.Volume] = true
		}
	}
	g := rp.Catalog.KnownSpace(vg)
	v.Size, v.Free, v.Reserve, v.Overcommit = g.Size, g.Free, g.Reserve(), g.Overcommit()
	v.Held = len(held)
	v.Stuck = rp.Queues.Stuck(vg.Name)
	return v
}

// Summary is the in-memory state that metrics export.
type Summary struct {
	Ready    bool // the first pass has finished
	Holds    api.HoldCounts
	Pending  []api.Unwanted
	Problems int
	Passes   map[string]int // by outcome: "ok", "pending" or "problems"
	Changes  map[health.Change]int
}

// Summary returns the current Summary without any I/O.
func (rp *Reporter) Summary() Summary {
	s := Summary{Ready: rp.Signals.Ready(), Pending: rp.Health.Pending()}
	s.Holds = rp.countHolds()
	s.Problems = len(rp.Health.Problems())
	s.Passes, s.Changes = rp.Health.Counters()
	return s
}
