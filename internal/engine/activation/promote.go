package activation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"
	"time"

	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/model"
)

// promotionMaxAge is how long a look is good enough while another host is waited for.
const promotionMaxAge = 20 * time.Second

// holderMaxAge is how long it counts that the host which is waited for lives.
const holderMaxAge = 5 * time.Second

// observe is a look for the ensure loop, which has a VG's turn. Where all that is missing in
// the VG is that another host lets go of what it shares, the last look is enough for a while:
// whether it has, its lease says, which must name no host any more but this one (see sharersOf).
// A look at lvmlockd would cost a program each time, on the way to the exclusive lock that a
// guest waits for. Where nothing is missing it is looked anew: what somebody changes by hand just
// after the last look would be found a whole interval later.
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

// maxAge is how old a look at a VG may be that shows what this one does; 0: it is no good.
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

// convertible keeps the volumes whose lock can become exclusive now: a shared one only
// without another live shared holder. A convert that must fail disturbs the others' lease
// for a moment.
func (rc *Reconciler) convertible(ctx context.Context, vols []model.Volume, now *inventory.Observation) []model.Volume {
	if now == nil && len(vols) > 0 {
		seen, err := rc.Observer.Observe(ctx)
		if err != nil {
			rc.Health.SetFailure(vols, err)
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
	holders, err := rc.sharersOf(ctx, shared, now.Reused)
	if err != nil {
		rc.Health.SetFailure(shared, err)
		return can
	}
	for _, v := range shared {
		leased, ok := holders[v.LockLV]
		switch i := slices.IndexFunc(leased, func(h model.Holder) bool { return !h.Self }); {
		case !ok:
			rc.Health.SetFailure([]model.Volume{v}, errors.New("its lease is not where LVM says, or LVM does not list it any more"))
		case i >= 0:
			rc.Health.SetConflict(v.ID, leased[i])
			rc.Health.SetFailure([]model.Volume{v}, errors.New("held "+leased[i].Text(rc.Now())+"; taken exclusively when that ends"))
		default:
			can = append(can, v)
		}
	}
	sort.Slice(can, func(i, j int) bool { return can[i].Name() < can[j].Name() })
	return can
}

// sharersOf reads who else has volumes of a VG that are shared here, by the uuid of the
// volume whose lock it is. Where the leases lie LVM has said before, and each says whose it is:
// LVM is asked again only if one is not there. kept: that they are shared here is no new
// knowledge, so whoever a lease names must be known by id and generation.
func (rc *Reconciler) sharersOf(ctx context.Context, vols []model.Volume, kept bool) (map[string][]model.Holder, error) {
	vg := vols[0].VG
	if offsets := rc.Catalog.LeasesAt(vg, vols); len(offsets) == len(vols) {
		read := locking.Reader(rc.Leases.Sharers)
		if kept {
			read = rc.Locks.ReadKnown(holderMaxAge)
		}
		if holders, err := read(ctx, vg, offsets); err == nil && len(holders) == len(vols) {
			return holders, nil
		}
	}
	if _, err := rc.Catalog.List(ctx, vg); err != nil {
		return nil, err
	}
	holders, err := rc.Leases.Sharers(ctx, vg, rc.Catalog.LeasesAt(vg, vols))
	if err != nil {
		return nil, fmt.Errorf("cannot read its lease: %w", err)
	}
	return holders, nil
}
