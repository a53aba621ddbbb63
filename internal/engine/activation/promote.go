package activation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"
	"time"

	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/san/lvm"
)

// promotionMaxAge is how long an observation is reused while another host's release is awaited.
const promotionMaxAge = 20 * time.Second

// holderMaxAge is how long the liveness of that host is cached.
const holderMaxAge = 5 * time.Second

// observe returns an observation for reconciliation, under the VG lock. While the VG only awaits another host's
// release, which the lease shows, it reuses the previous one to keep lvmlockctl off the migration's critical path.
// Otherwise it observes again, so that out-of-band changes are detected promptly.
func (rc *Reconciler) observe(ctx context.Context, vg string) (inventory.Observation, error) {
	last := rc.Observer.TakeKept(vg)
	if last == nil || !rc.Observer.IsCurrent(vg, last) {
		return rc.Observer.Observe(ctx)
	}
	kept := *last
	kept.Reused = true
	var err error
	if kept.Devices, err = rc.LVM.Devices(); err != nil || rc.Uptime()-last.At >= rc.maxAge(vg, kept) {
		return rc.Observer.Observe(ctx)
	}
	return kept, nil
}

// maxAge returns how long an observation may be reused, or 0.
func (rc *Reconciler) maxAge(vg string, now inventory.Observation) time.Duration {
	if now.Claimed[vg] || now.Usable(vg) != nil {
		return 0
	}
	age := time.Duration(0)
	for _, j := range rc.targets(vg, now) {
		for _, h := range j.holds {
			if h.Phase == model.PhaseEnding {
				return 0
			}
		}
		switch {
		case j.done():
		case j.due() && j.want == model.ModeEX && j.have.Is(model.ModeSH):
			age = promotionMaxAge
		default:
			return 0
		}
	}
	return age
}

// converge acquires missing locks with one command; LVM continues after a refused volume. Volumes that fail without a
// diagnostic are retried individually, so that one cannot block the rest.
func (lp *LockdProtocol) converge(ctx context.Context, mode model.LockMode, targets []target, now *inventory.Observation) *inventory.Observation {
	vols := lp.Reconciler.currentNames(ctx, targets)
	if mode == model.ModeEX {
		vols = lp.convertible(ctx, vols, now)
	}
	if len(vols) == 0 {
		return now
	}
	now, unreported := lp.Reconciler.apply(ctx, "activate", lvm.ActivateCmd(mode, model.Names(vols)...), mode, vols, now, nil)
	if len(vols) == 1 {
		return now
	}
	for _, v := range unreported {
		now, _ = lp.Reconciler.apply(ctx, "activate", lvm.ActivateCmd(mode, v.Name()), mode, []model.Volume{v}, now, nil)
	}
	return now
}

// convertible returns the volumes that no other host shares. A failing conversion would disturb that host's lease.
func (lp *LockdProtocol) convertible(ctx context.Context, vols []model.Volume, now *inventory.Observation) []model.Volume {
	if now == nil && len(vols) > 0 {
		seen, err := lp.Observer.Observe(ctx)
		if err != nil {
			lp.Health.SetFailure(vols, err)
			return nil
		}
		now = &seen
	}
	var can, shared []model.Volume
	for _, v := range vols {
		if now.OfVolume(v).Lock == model.ModeSH {
			shared = append(shared, v)
		} else {
			can = append(can, v)
		}
	}
	if len(shared) == 0 {
		return can
	}
	holders, err := lp.sharersOf(ctx, shared, now.Reused)
	if err != nil {
		lp.Health.SetFailure(shared, err)
		return can
	}
	for _, v := range shared {
		leased, ok := holders[v.LockLV]
		switch i := slices.IndexFunc(leased, func(h model.Holder) bool { return !h.Self }); {
		case !ok:
			lp.Health.SetFailure([]model.Volume{v}, errors.New("its lease is not at the offset that LVM reports, or LVM no longer lists the volume"))
		case i >= 0:
			lp.Health.SetConflict(v.ID, leased[i])
			lp.Health.SetFailure([]model.Volume{v}, errors.New("held "+leased[i].Text(lp.Now())+"; the exclusive lock will be acquired when that host releases it"))
		default:
			can = append(can, v)
		}
	}
	sort.Slice(can, func(i, j int) bool { return can[i].Name() < can[j].Name() })
	return can
}

// sharersOf returns the holders of locally shared volumes, by LockLV. It runs LVM only if the cached listing does not
// locate every lock. If the observation was reused (kept), a sole holder is not assumed to be this host.
func (lp *LockdProtocol) sharersOf(ctx context.Context, vols []model.Volume, kept bool) (map[string][]model.Holder, error) {
	vg := vols[0].VG
	backend := lp.Locks.For(vg)
	if cached := lp.Catalog.CachedLocks(vg, vols); len(cached) == len(vols) {
		hints := locking.Hints{SharedHere: true}
		if kept {
			hints = locking.Hints{HostsMaxAge: holderMaxAge}
		}
		if holders, err := backend.Query(ctx, vg, cached, hints); err == nil && len(holders) == len(vols) {
			return holders, nil
		}
	}
	if _, err := lp.Catalog.List(ctx, vg); err != nil {
		return nil, err
	}
	holders, err := backend.Query(ctx, vg, lp.Catalog.CachedLocks(vg, vols), locking.Hints{SharedHere: true})
	if err != nil {
		return nil, fmt.Errorf("cannot read its lease: %w", err)
	}
	return holders, nil
}

// Negotiate implements Protocol. lvmlockd needs no consent from other hosts.
func (lp *LockdProtocol) Negotiate(context.Context, string) {}
