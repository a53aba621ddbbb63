package inventory

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/batch"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/health"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/san/lease"
	"virtlvm/internal/san/lvm"
)

// Observer reads the locks and devices of this host.
type Observer struct {
	ObserverDeps

	readers batch.Queue[*Observation]
	last    atomic.Pointer[Observation]

	mu     sync.Mutex
	kept   map[string]*Observation // by VG
	newest *Observation
}

// ObserverDeps lists the dependencies of Observer.
type ObserverDeps struct {
	*env.Env
	Health       *health.Board
	Queues       *executor.Queues
	ClaimBackend *locking.ClaimBackend
	LVM          env.LVM
	Leases       env.Leases
}

// NewObserver returns an initialized Observer.
func NewObserver(d ObserverDeps) *Observer {
	return &Observer{ObserverDeps: d, kept: map[string]*Observation{}}
}

// Observation is a snapshot of this host's locks and devices.
type Observation struct {
	Locks   lease.Local
	Devices map[string]lvm.Device // by dm uuid
	// Claimed contains the VGs whose entries in Locks are claims rather than lvmlockd locks.
	Claimed map[string]bool
	// versions were read before the snapshot; see IsCurrent.
	versions map[string]uint64
	At       time.Duration // uptime before the snapshot
	Reused   bool          // it dates from an earlier reconciliation
}

// Observe reads the current locks and devices.
func (ob *Observer) Observe(ctx context.Context) (Observation, error) {
	return batch.Read(ctx, ob.Resumed, &ob.readers, "lvmlockd", ob.observe)
}

func (ob *Observer) observe(ctx context.Context) (Observation, error) {
	counts := ob.Queues.Versions()
	at := ob.Uptime()
	locks, err := ob.Leases.Local(ctx)
	if err != nil {
		return Observation{}, api.Errorf(executor.KindOf(err), "%v", err)
	}
	devices, err := ob.LVM.Devices()
	if err != nil {
		return Observation{}, api.Errorf(api.KindLocking, "cannot read this host's devices: %v", err)
	}
	// Clear these problems now; the next full pass may be an interval away.
	ob.Health.Set("locks", nil)
	if locks.LockdRunning {
		ob.Health.Set("lvmlockd", nil)
	}
	l := Observation{Locks: locks, Devices: devices, versions: counts, At: at}
	l.Claimed = ob.ClaimBackend.Overlay(&l.Locks, devices)
	ob.last.Store(&l)
	return l, nil
}

// lastSawStarted reports whether a VG was usable at the last observation.
func (ob *Observer) lastSawStarted(vg string) bool {
	last := ob.last.Load()
	return last != nil && last.Started(vg)
}

// Usable returns nil if the locks of a VG can be acquired and released.
func (l Observation) Usable(vg string) error { return l.UsableOn("this host", vg) }

// UsableOn is Usable with a message that names the host.
func (l Observation) UsableOn(host, vg string) error {
	if l.Claimed[vg] {
		return nil
	}
	if !l.Locks.LockdRunning {
		advice := "start lvmlockd"
		if len(l.Locks.Orphans) > 0 {
			advice = "its orphaned locks still protect their volumes: run 'systemctl start lvmlockd', then " + lease.AdoptionRemedy
		}
		return api.Errorf(api.KindLocking, "lvmlockd is not running on %s; %s", host, advice)
	}
	if slices.Contains(l.Locks.Forgotten, vg) {
		return api.Errorf(api.KindLocking, "lvmlockd was restarted on %s, and has lost track of its locks in %s, which stay in force; %s",
			host, vg, lease.AdoptionRemedy)
	}
	if g, ok := l.Locks.VGs[vg]; !ok || !g.Started {
		return api.Errorf(api.KindLocking, "the lockspace of %s is not started on %s; run %s and check for 'lvm_%s' in 'lvmlockctl --info'",
			vg, host, api.Advise("vgchange --lockstart %s", vg), vg)
	}
	return nil
}

// Started reports whether a VG is usable.
func (l Observation) Started(vg string) bool { return l.Usable(vg) == nil }

// actual returns the state of a volume. An inactive volume is not considered locked while a sibling uses their common
// lock.
func (l Observation) actual(vg string, id model.VolumeID, lockLV string) model.Actual {
	a := model.Actual{Lock: model.ModeOff}
	_, a.Active = l.Devices[id.DMUUID()]
	mode, isLocked := l.Locks.VGs[vg].Locks[lockLV]
	usesLock := lockLV == id.LV || a.Active
	if isLocked && (usesLock || !l.inUse(model.VolumeID{VG: id.VG, LV: lockLV})) {
		a.Lock = mode
	}
	for _, o := range l.Locks.Orphans {
		if o.VG == vg && o.LV == lockLV {
			a.Orphan, a.Lock = true, o.Mode
		}
	}
	return a
}

// inUse reports whether a pool or an origin has an active device.
func (l Observation) inUse(id model.VolumeID) bool {
	prefix := id.DMUUID()
	for uuid := range l.Devices {
		if strings.HasPrefix(uuid, prefix) {
			return true
		}
	}
	return false
}

// OfVolume returns the state of a volume.
func (l Observation) OfVolume(v model.Volume) model.Actual { return l.actual(v.VG, v.ID, v.LockLV) }

// OfHold returns the state of a held volume.
func (l Observation) OfHold(h model.Hold) model.Actual {
	vg := h.VG()
	return l.actual(vg, h.Volume, h.LockLV)
}

// Describe formats the state of volumes for the journal.
func (l Observation) Describe(vols []model.Volume) string {
	parts := make([]string, 0, len(vols))
	for _, v := range vols {
		parts = append(parts, v.Name()+" "+l.OfVolume(v).String())
	}
	return strings.Join(parts, ", ")
}

// IsCurrent reports whether a VG has been neither locked by others nor changed since an observation. The caller holds
// the VG lock.
func (ob *Observer) IsCurrent(vg string, seen *Observation) bool {
	at, free := seen.versions[vg]
	return free && ob.Queues.Version(vg) == at+1
}

// Reuse returns seen if it is current, or else a new observation. The caller holds the VG lock.
func (ob *Observer) Reuse(ctx context.Context, vg string, seen *Observation) (Observation, error) {
	if seen != nil && ob.IsCurrent(vg, seen) {
		return *seen, nil
	}
	return ob.Observe(ctx)
}

// Store saves the final observation of a reconciliation. The caller holds the VG lock.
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

// recentMaxAge is the maximum age of an informational observation.
const recentMaxAge = 2 * time.Second

// Recent returns a possibly cached observation. It must not be used for decisions.
func (ob *Observer) Recent(ctx context.Context) (Observation, error) {
	ob.mu.Lock()
	newest := ob.newest
	isRecent := newest != nil && ob.Uptime()-newest.At < recentMaxAge
	good := isRecent && len(newest.Claimed) == 0 && maps.Equal(newest.versions, ob.Queues.Versions())
	ob.mu.Unlock()
	if good {
		return *newest, nil
	}
	return ob.Observe(ctx)
}

// StateOf returns the local state of a volume.
func (ob *Observer) StateOf(ctx context.Context, v model.Volume) (model.Actual, error) {
	now, err := ob.Observe(ctx)
	if err != nil {
		return model.Actual{}, err
	}
	return now.OfVolume(v), nil
}

// ActiveIn describes the active devices and held locks of a VG, except its lease volume.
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
