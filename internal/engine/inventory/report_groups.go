package inventory

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/run"
	"virtlvm/internal/base/view"
	"virtlvm/internal/san/lvm"
	"virtlvm/internal/san/vgread"
)

const (
	topicGroups = "volume groups"
	// reportInterval is the longest time without a vgs. The periodic check runs one sooner. Only vgs finds a blocked global lock, and
	// renews LVM's backup file of a VG that another host has changed.
	reportInterval = 11 * time.Minute
)

// PeriodicGroups is Groups for the periodic pass. It runs vgs, which raises and ends the alarms about locks, if it has a reason to.
func (ct *Catalog) PeriodicGroups(ctx context.Context) ([]lvm.VG, error) {
	ct.mu.Lock()
	reported := ct.reported
	ct.mu.Unlock()
	isDue := reported.byVersion == nil || ct.Uptime()-reported.at >= reportInterval
	hasAlarm := ct.Health.Problem(topicGroups) != "" || len(ct.Contention.Reported()) > 0
	if isDue || hasAlarm || ct.mayBeBlocked(ctx) {
		return ct.ReportGroups(ctx)
	}
	return ct.Groups(ctx)
}

// mayBeBlocked reports whether another host may be keeping the lock of a managed VG. Only sanlock has a lease that tells.
func (ct *Catalog) mayBeBlocked(ctx context.Context) bool {
	known := ct.Scope.KnownVGs()
	return slices.ContainsFunc(ct.Scope.VGs(), func(vg lvm.VG) bool {
		if !slices.Contains(known, vg.Name) {
			return false
		}
		return vg.LockType != model.LockSanlock || ct.Contention.CheckFree(ctx, vg.Name) != nil
	})
}

// ReportGroups is Groups, but always runs vgs. If LVM's global lock is unavailable, for example because a vgremove hangs
// elsewhere, it lists the VGs with a started lockspace. While a vgs hangs, further calls fail immediately.
func (ct *Catalog) ReportGroups(ctx context.Context) ([]lvm.VG, error) {
	if hung := ct.hungReport(); hung != nil {
		return nil, hung
	}
	defer api.WaitingFor(ctx, "LVM to read the volume groups")()
	if view.IsDisplay(ctx) {
		return view.Read(ctx, viewKey{ct, ""}, view.Stamp{At: ct.Uptime()}, func() ([]lvm.VG, error) {
			all, err := ct.LVM.VGsWithoutLock(ctx)
			ct.noteIfHung(err)
			return all, err
		})
	}

	before := ct.versions(ctx)
	all, err := ct.runVGS(ctx)
	if err != nil {
		return nil, err
	}
	ct.rememberGroups(all, before, ct.versions(ctx))
	return all, nil
}

func (ct *Catalog) runVGS(ctx context.Context) ([]lvm.VG, error) {
	all, err := ct.LVM.VGs(ctx)
	err = ct.noteLocks(ctx, all, err)
	ct.Health.Set(topicGroups, alarm.Unlisted.If(err, alarm.About{}))
	ct.noteIfHung(err)
	if !withoutGlobalLock(err) {
		return all, err
	}
	now, observeErr := ct.Observer.Observe(ctx)
	if observeErr != nil {
		return nil, err
	}
	var started []string
	for _, vg := range slices.Sorted(maps.Keys(now.Locks.VGs)) {
		if now.Started(vg) && !now.Claimed[vg] { // a VG with claims may be invisible here
			started = append(started, vg)
		}
	}
	if len(started) == 0 {
		return nil, err
	}
	return ct.LVM.VGs(ctx, started...)
}

// rememberGroups keeps the VGs of a report whose versions were the same before and after it.
func (ct *Catalog) rememberGroups(all []lvm.VG, before, after map[string]vgread.Version) {
	reported := reportedGroups{at: ct.Uptime(), byVersion: map[groupVersion]lvm.VG{}}
	for _, vg := range all {
		version := before[vg.Name]
		if version != "" && version == after[vg.Name] {
			reported.byVersion[groupVersion{vg.Name, version}] = vg
		}
	}
	ct.mu.Lock()
	defer ct.mu.Unlock()
	ct.reported = reported
}

// withoutGlobalLock reports whether LVM failed to acquire its global lock.
func withoutGlobalLock(err error) bool {
	var e *lvm.Error
	return errors.As(err, &e) && slices.ContainsFunc(e.Failures, func(f lvm.Failure) bool {
		return f.Kind == lvm.GlobalLockHeld || f.Kind == lvm.GlobalLockFailed
	})
}

// hungReport returns the timeout of a vgs that is still running, or nil.
func (ct *Catalog) hungReport() *run.TimeoutError {
	ct.mu.Lock()
	defer ct.mu.Unlock()
	if ct.hung != nil {
		select {
		case <-ct.hung.Done:
			ct.hung = nil
		default:
		}
	}
	return ct.hung
}

func (ct *Catalog) noteIfHung(err error) {
	if timeout, isLate := errors.AsType[*run.TimeoutError](err); isLate {
		ct.mu.Lock()
		defer ct.mu.Unlock()
		ct.hung = timeout
	}
}
