package status

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sort"
	"strings"
	"sync/atomic"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/health"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/engine/message"
	"virtlvm/internal/san/lvm"
)

// Drift reports out-of-band changes: differences between two scans that no command of this daemon explains.
type Drift struct {
	*env.Env
	Signals  *env.Signals
	Holds    *hold.Table
	Health   *health.Board
	Activity *executor.Activity
	Scope    *locking.Scope
	Observer *inventory.Observer
	LVM      env.LVM

	// Scanning serializes the scans. It has room for one value.
	Scanning chan struct{}
	last     atomic.Pointer[deviceScan]
}

// deviceScan is a snapshot of the active managed volumes.
type deviceScan struct {
	at     int64 // Activity tick before the scan
	vgs    map[string]string
	active map[model.VolumeID]string // name by volume
	// modes come from the latest scan that read them, at tick modesAt.
	modes   map[model.VolumeID]model.LockMode
	modesAt int64
}

// DevicesChanged checks for out-of-band activations and deactivations after a uevent. It is cheap if there are none.
func (dr *Drift) DevicesChanged(ctx context.Context) { dr.Detect(ctx, false) }

// BeforeRepair reports the out-of-band change of a volume that a pass is about to undo. No later scan could tell it.
func (dr *Drift) BeforeRepair(ctx context.Context, v model.Volume, have model.Actual) {
	old := dr.last.Load()
	if old == nil {
		return
	}
	name, wasActive := old.active[v.ID]
	mode, hadMode := old.modes[v.ID]
	isDeactivated := wasActive && !have.Active && !dr.Activity.TouchedSince(name, old.at)
	isConverted := wasActive && hadMode && mode != have.Lock && !dr.Activity.TouchedSince(name, old.modesAt)
	if isDeactivated || isConverted {
		dr.Detect(ctx, true)
	}
}

// Detect reports out-of-band changes since the last scan, including those of lock modes if modes is set.
func (dr *Drift) Detect(ctx context.Context, modes bool) {
	select {
	case dr.Scanning <- struct{}{}:
		defer func() { <-dr.Scanning }()
	case <-ctx.Done():
		return
	}
	old := dr.last.Load()
	if old == nil && !modes {
		return // the first full pass sets the baseline
	}
	now, err := dr.scanDevices()
	if err != nil {
		dr.Log.Debug("cannot scan for out-of-band changes", "err", err)
		return
	}
	on, off := dr.changed(old, now)
	if modes || len(on)+len(off) > 0 {
		if err := dr.addModes(ctx, now); err != nil {
			dr.Log.Debug("cannot scan for out-of-band changes", "err", err)
			return
		}
	}
	if now.modes == nil {
		now.modes, now.modesAt = old.modes, old.modesAt
	}
	dr.last.Store(now)
	if old == nil {
		return
	}
	dr.report(api.EventActivated, now, on)
	dr.report(api.EventDeactivated, old, off)
	dr.reportModes(old, now)
	dr.Activity.Forget(now.modesAt)
	if len(on)+len(off) > 0 {
		dr.Signals.Kick() // a guest may need one of them
	}
}

func (dr *Drift) scanDevices() (*deviceScan, error) {
	s := &deviceScan{at: dr.Activity.Tick(), vgs: map[string]string{}, active: map[model.VolumeID]string{}}
	known := dr.Scope.VGs()
	for _, vg := range known {
		if ours, err := dr.Scope.Manages(vg.Name, vg.LockType); ours && err == nil {
			s.vgs[vg.UUID] = vg.Name
		}
	}
	devices, err := dr.LVM.Devices()
	if err != nil {
		return nil, err
	}
	for uuid, dev := range devices {
		id, ok := model.ParseDMUUID(uuid)
		vg, ours := s.vgs[id.VG]
		_, lv, named := lvm.SplitMapperName(dev.Name)
		if ok && ours && named && lvm.CheckName(vg+"/"+lv) == nil {
			s.active[id] = vg + "/" + lv
		}
	}
	return s, nil
}

func (dr *Drift) addModes(ctx context.Context, s *deviceScan) error {
	now, err := dr.Observer.Observe(ctx)
	if err != nil {
		return err
	}
	s.modes, s.modesAt = map[model.VolumeID]model.LockMode{}, s.at
	for vgUUID, vg := range s.vgs {
		if now.Claimed[vg] {
			continue // only virtlvm changes claims
		}
		for lv, mode := range now.Locks.VGs[vg].Locks {
			s.modes[model.VolumeID{VG: vgUUID, LV: lv}] = mode
		}
	}
	return nil
}

// changed returns the volumes that were activated and deactivated out of band.
func (dr *Drift) changed(old, now *deviceScan) (on, off []model.VolumeID) {
	if old == nil {
		return nil, nil
	}
	differ := func(a, b *deviceScan) (ids []model.VolumeID) {
		for id, name := range a.active {
			_, both := b.active[id]
			_, sameVGs := b.vgs[id.VG]
			if !both && sameVGs && !dr.Activity.TouchedSince(name, old.at) {
				ids = append(ids, id)
			}
		}
		return ids
	}
	return differ(now, old), differ(old, now)
}

// report records one event per VG, because a single command can activate all of its volumes.
func (dr *Drift) report(kind string, s *deviceScan, ids []model.VolumeID) {
	byVG := map[string][]string{}
	subjects := map[string]string{} // a VG, or its only volume
	for _, id := range ids {
		text := s.active[id]
		if kind == api.EventActivated {
			text += " (lock " + string(modeOr(s.modes, id)) + ")"
		} else if who := dr.neededBy(id); who != "" {
			text += " (needed by " + who + ")"
		}
		vg := s.vgs[id.VG]
		byVG[vg] = append(byVG[vg], text)
		subjects[vg] = s.active[id]
		if len(byVG[vg]) > 1 {
			subjects[vg] = vg
		}
	}
	for _, vg := range slices.Sorted(maps.Keys(byVG)) {
		names := byVG[vg]
		sort.Strings(names)
		dr.Health.Event(kind, subjects[vg], fmt.Sprintf("%s on this host outside virtlvm: %s", kind, message.List(names)))
	}
}

func (dr *Drift) reportModes(old, now *deviceScan) {
	for id, name := range now.active {
		was, is := modeOr(old.modes, id), modeOr(now.modes, id)
		if _, both := old.active[id]; both && was != is && !dr.Activity.TouchedSince(name, old.modesAt) {
			dr.Health.Event(api.EventMode, name, fmt.Sprintf("the lock of %s on this host was changed from %s to %s outside virtlvm", name, was, is))
		}
	}
}

func modeOr(modes map[model.VolumeID]model.LockMode, id model.VolumeID) model.LockMode {
	if mode, ok := modes[id]; ok {
		return mode
	}
	return model.ModeOff
}

// neededBy names the guests that need a volume here.
func (dr *Drift) neededBy(id model.VolumeID) string {
	seen := map[string]bool{}
	for h := range dr.Holds.All() {
		if h.Volume == id && model.IsGuest(h.Owner) && h.Phase != model.PhaseEnding {
			seen["guest "+message.Quote(h.Guest)] = true
		}
	}
	return strings.Join(slices.Sorted(maps.Keys(seen)), ", ")
}
