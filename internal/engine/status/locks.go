package status

import (
	"context"
	"maps"
	"slices"
	"sort"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
)

// LocksHere lists the local locks, devices and users in a VG. Unlisted volumes are inactive.
func (rp *Reporter) LocksHere(ctx context.Context, q api.LocksQuery) (api.LocksAnswer, error) {
	vgUUID, now, err := rp.observeVG(ctx, q.VG)
	if err != nil {
		return api.LocksAnswer{}, err
	}
	open, err := rp.LVM.OpenCounts(ctx)
	if err != nil {
		return api.LocksAnswer{}, api.Errorf(executor.KindOf(err), "cannot determine which volumes are open on %s: %v", rp.Host, err)
	}
	answer := api.LocksAnswer{Started: now.Started(q.VG), Volumes: rp.localLocks(q.VG, vgUUID, now, open)}
	if now.Claimed[q.VG] {
		answer.HostID = slices.Index(rp.Settings().Claims[q.VG], rp.Host) + 1
		return answer, nil
	}
	if hosts, err := rp.Locks.Hosts(ctx, q.VG); err == nil {
		for _, h := range hosts {
			if h.Self {
				answer.HostID = h.ID
			}
		}
	}
	return answer, nil
}

// LockspaceStarted reports whether this host can lock the volumes of a managed VG.
func (rp *Reporter) LockspaceStarted(ctx context.Context, vg string) (bool, error) {
	_, now, err := rp.observeVG(ctx, vg)
	return err == nil && now.Started(vg), err
}

// observeVG fails unless the locks of a managed VG can be determined.
func (rp *Reporter) observeVG(ctx context.Context, vg string) (uuid string, now inventory.Observation, err error) {
	if err := rp.Signals.AwaitReady(ctx); err != nil {
		return "", now, err
	}
	uuid, err = rp.Catalog.UUIDOf(ctx, vg)
	if err != nil {
		return "", now, err
	}
	now, err = rp.Observer.Observe(ctx)
	if err == nil && now.Locks.SanlockDown && !now.Claimed[vg] {
		err = api.Errorf(api.KindLocking, "neither lvmlockd nor sanlock is responding on %s, so its locks cannot be determined", rp.Host)
	}
	return uuid, now, err
}

// PeerLocks is LocksHere for another host.
func (rp *Reporter) PeerLocks(ctx context.Context, peer string, q api.LocksQuery) (api.LocksAnswer, error) {
	return executor.PeerQuery(ctx, rp.Executor, peer, "locks "+q.VG, func(ctx context.Context) (api.LocksAnswer, error) { return rp.LocksHere(ctx, q) })
}

func (rp *Reporter) localLocks(vg, vgUUID string, now inventory.Observation, open map[string]int) []api.LocalLock {
	found := map[string]*api.LocalLock{} // by LV uuid
	of := func(lv string) *api.LocalLock {
		if found[lv] == nil {
			found[lv] = &api.LocalLock{UUID: lv, Mode: string(model.ModeOff)}
		}
		return found[lv]
	}
	for lv, mode := range now.Locks.VGs[vg].Locks {
		if mode != model.ModeOff {
			of(lv).Mode = string(mode)
		}
	}
	for _, o := range now.Locks.Orphans {
		if o.VG == vg {
			l := of(o.LV)
			l.Orphan, l.Mode = true, string(o.Mode)
		}
	}
	for uuid := range now.Devices {
		if id, ok := model.ParseDMUUID(uuid); ok && id.VG == vgUUID {
			l := of(id.LV)
			l.Active, l.Open = true, open[uuid] > 0
		}
	}
	for h := range rp.Holds.All() {
		if h.Volume.VG != vgUUID {
			continue
		}
		l := of(h.Volume.LV)
		if h.Guest != "" {
			l.Guests = append(l.Guests, h.Guest)
		}
		if l.Use == "" || l.Use == api.UseEnding {
			l.Use = hold.UseOf(h)
		}
	}
	all := make([]api.LocalLock, 0, len(found))
	for _, lv := range slices.Sorted(maps.Keys(found)) {
		sort.Strings(found[lv].Guests)
		all = append(all, *found[lv])
	}
	return all
}
