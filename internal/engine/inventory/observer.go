package inventory

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/health"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/lease"
	"virtlvm/internal/lvm"
	"virtlvm/internal/model"
)

// Observer reads the locks and devices of this host.
type Observer struct {
	ObserverDeps

	mu     sync.Mutex
	kept   map[string]*Observation // by VG
	newest *Observation
}

// ObserverDeps lists the dependencies of Observer.
type ObserverDeps struct {
	*env.Env
	Holds  *hold.Table
	Health *health.Board
	Queues *executor.Queues
	Scope  *locking.Scope
	LVM    env.LVM
	Leases env.Leases
}

// NewObserver returns an initialized Observer.
func NewObserver(d ObserverDeps) *Observer {
	return &Observer{ObserverDeps: d, kept: map[string]*Observation{}}
}

// Observation is one look at this host's locks and devices.
type Observation struct {
	Locks   lease.Local
	Devices map[string]lvm.Device // by dm uuid
	// Claimed VGs have no lvmlockd: their locks are the claims of this host's holds.
	Claimed map[string]bool
	// versions are the VGs' from before the look, see goodFor.
	versions map[string]uint64
	At       time.Duration // uptime before the look
	Reused   bool          // it is from an earlier turn, see lookAwaiting
}

func (ob *Observer) Observe(ctx context.Context) (Observation, error) {
	counts := ob.Queues.Versions()
	at := ob.Uptime()
	locks, err := ob.Leases.Local(ctx)
	if err != nil {
		return Observation{}, api.NewError(executor.KindOf(err), fmt.Sprintf("cannot read this host's locks: %v", err))
	}
	devices, err := ob.LVM.Devices()
	if err != nil {
		return Observation{}, api.NewError(api.KindLocking, fmt.Sprintf("cannot read this host's devices: %v", err))
	}
	// What lookAtVGs has found wrong is over; its next turn may be a whole interval away.
	ob.Health.Set("locks", nil)
	if locks.LockdRunning {
		ob.Health.Set("lvmlockd", nil)
	}
	l := Observation{Locks: locks, Devices: devices, versions: counts, At: at}
	ob.addClaims(&l)
	return l, nil
}

// Usable is nil where locks of a VG can be taken and given up now.
func (l Observation) Usable(vg string) error { return l.UsableOn("this host", vg) }

// UsableOn is usable in words for another host.
func (l Observation) UsableOn(host, vg string) error {
	if l.Claimed[vg] {
		return nil
	}
	if !l.Locks.LockdRunning {
		advice := "start lvmlockd"
		if len(l.Locks.Orphans) > 0 {
			advice = "its locks are orphaned and go on protecting: start it again with 'lvmlockd --adopt 1', or reboot " + host
		}
		return api.NewError(api.KindLocking, fmt.Sprintf("lvmlockd is not running on %s; %s", host, advice))
	}
	if g, ok := l.Locks.VGs[vg]; !ok || !g.Started {
		return api.NewError(api.KindLocking, fmt.Sprintf("the lockspace of %s is not started on %s; run 'vgchange --lockstart %s' and look for 'LS sanlock lvm_%s' in 'lvmlockctl --info'", vg, host, vg, vg))
	}
	return nil
}

func (l Observation) Started(vg string) bool { return l.Usable(vg) == nil }

// actual state of one volume. A volume that shares its pool's lock does not count as
// locked while it is off and a sister is active: the lock is the sister's.
func (l Observation) actual(vg string, id model.VolumeID, lockLV string) model.Actual {
	a := model.Actual{Lock: model.ModeOff}
	_, a.Active = l.Devices[id.DMUUID()]
	if mode, ok := l.Locks.VGs[vg].Locks[lockLV]; ok && (lockLV == id.LV || a.Active || !l.inUse(model.VolumeID{VG: id.VG, LV: lockLV})) {
		a.Lock = mode
	}
	for _, o := range l.Locks.Orphans {
		if o.VG == vg && o.LV == lockLV {
			a.Orphan, a.Lock = true, o.Mode
		}
	}
	return a
}

// inUse: some volume is active on a pool or an origin.
func (l Observation) inUse(id model.VolumeID) bool {
	prefix := id.DMUUID()
	for uuid := range l.Devices {
		if strings.HasPrefix(uuid, prefix) {
			return true
		}
	}
	return false
}

func (l Observation) OfVolume(v model.Volume) model.Actual { return l.actual(v.VG, v.ID, v.LockLV) }

func (l Observation) OfHold(h model.Hold) model.Actual {
	vg := h.VG()
	return l.actual(vg, h.Volume, h.LockLV)
}

// Describe tells what was observed of some volumes, for the journal.
func (l Observation) Describe(vols []model.Volume) string {
	parts := make([]string, 0, len(vols))
	for _, v := range vols {
		parts = append(parts, v.Name()+" "+l.OfVolume(v).String())
	}
	return strings.Join(parts, ", ")
}

// addClaims puts the claims of this host where the locks of other VGs are. An ending hold
// claims nothing more than its device.
func (ob *Observer) addClaims(l *Observation) {
	members := ob.Settings().Claims
	if len(members) == 0 {
		return
	}
	l.Claimed = map[string]bool{}
	vgs := maps.Clone(l.Locks.VGs)
	if vgs == nil {
		vgs = map[string]lease.LocalVG{}
	}
	for vg := range members {
		if ob.Scope.Claimed(vg) && !vgs[vg].Started {
			l.Claimed[vg] = true
			vgs[vg] = lease.LocalVG{Name: vg, Started: true, Locks: map[string]model.LockMode{}}
		}
	}
	l.Locks.VGs = vgs
	for h := range ob.Holds.All() {
		vg := h.VG()
		if _, active := l.Devices[h.Volume.DMUUID()]; l.Claimed[vg] && (active || h.Phase != model.PhaseEnding) && h.Claim != "" {
			locks := vgs[vg].Locks
			locks[h.LockLV] = locks[h.LockLV].Max(h.Claim)
		}
	}
}

// IsCurrent reports, to who has a VG's turn, whether a look from before is as good as a new one:
// nobody else has had the turn since it began, and nothing was changed.
func (ob *Observer) IsCurrent(vg string, seen *Observation) bool {
	at, free := seen.versions[vg]
	return free && ob.Queues.Version(vg) == at+1
}

// Reuse is a look for who has a VG's turn; seen is one from before, nil where there is none.
func (ob *Observer) Reuse(ctx context.Context, vg string, seen *Observation) (Observation, error) {
	if seen != nil && ob.IsCurrent(vg, seen) {
		return *seen, nil
	}
	return ob.Observe(ctx)
}

// Store keeps the look with which a VG's turn ends: nothing has been changed since.
func (ob *Observer) Store(vg string, now Observation) {
	ob.mu.Lock()
	defer ob.mu.Unlock()
	now.versions = maps.Clone(now.versions)
	now.versions[vg] = ob.Queues.Version(vg)
	now.Reused = false
	ob.kept[vg], ob.newest = &now, &now
}

// TakeKept returns and discards the observation that Keep has stored for a VG, or returns nil.
func (ob *Observer) TakeKept(vg string) *Observation {
	ob.mu.Lock()
	defer ob.mu.Unlock()
	last := ob.kept[vg]
	delete(ob.kept, vg)
	return last
}

// recentMaxAge is how old a look may be that only tells how things stand.
const recentMaxAge = 2 * time.Second

// Recent is a look for who decides nothing by it.
func (ob *Observer) Recent(ctx context.Context) (Observation, error) {
	ob.mu.Lock()
	newest := ob.newest
	good := newest != nil && len(newest.Claimed) == 0 && ob.Uptime()-newest.At < recentMaxAge && maps.Equal(newest.versions, ob.Queues.Versions())
	ob.mu.Unlock()
	if good {
		return *newest, nil
	}
	return ob.Observe(ctx)
}

// StateOf is what this host has of a volume.
func (ob *Observer) StateOf(ctx context.Context, v model.Volume) (model.Actual, error) {
	now, err := ob.Observe(ctx)
	if err != nil {
		return model.Actual{}, err
	}
	return now.OfVolume(v), nil
}

// ActiveIn says what of a VG is active or locked here, apart from the volume of the leases;
// "" when nothing is.
func (l Observation) ActiveIn(vg, uuid string) string {
	var left []string
	prefix := "LVM-" + strings.ReplaceAll(uuid, "-", "")
	for id, d := range l.Devices {
		if strings.HasPrefix(id, prefix) && d.Name != lvm.LeaseMapperName(vg) {
			left = append(left, d.Name+" is active")
		}
	}
	for lv, mode := range l.Locks.VGs[vg].Locks {
		if mode != model.ModeOff {
			left = append(left, "the lock of "+lv+" is held")
		}
	}
	slices.Sort(left)
	return strings.Join(left, ", ")
}
