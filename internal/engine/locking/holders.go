package locking

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/model"
)

// Locks reports which hosts hold a volume.
type Locks struct {
	*env.Env
	Scope  *Scope
	Leases env.Leases
}

// HoldersOf reads who holds each of some volumes of a VG, by the uuid of the volume whose
// lock it is. One that cannot be told is an error.
func (lk *Locks) HoldersOf(ctx context.Context, vg string, vols []model.Volume) (map[string][]model.Holder, error) {
	return lk.HoldersBy(ctx, vg, vols, lk.Leases.HoldersAll)
}

// Reader reads leases, as Leases.HoldersAll does.
type Reader func(ctx context.Context, vg string, offsets map[string]int64) (map[string][]model.Holder, error)

// ReadKnown reads leases with what is known of the hosts, see Leases.HoldersKnown.
func (lk *Locks) ReadKnown(age time.Duration) Reader {
	return func(ctx context.Context, vg string, offsets map[string]int64) (map[string][]model.Holder, error) {
		return lk.Leases.HoldersKnown(ctx, vg, offsets, age)
	}
}

// HoldersBy is holdersOf by one way to read the leases.
func (lk *Locks) HoldersBy(ctx context.Context, vg string, vols []model.Volume, read Reader) (map[string][]model.Holder, error) {
	offsets := map[string]int64{}
	for _, v := range vols {
		offsets[v.LockLV] = v.LeaseOffset
	}
	all, err := read(ctx, vg, offsets)
	unknown := vols[0]
	for _, v := range vols {
		if _, known := all[v.LockLV]; err == nil && !known {
			unknown, err = v, errors.New("its lease is not where LVM says")
		}
	}
	if err != nil {
		why := ErrUnreadable
		if lk.Scope.Claimed(vg) { // a member that does not say
			why = err
		}
		return nil, api.WrapError(api.KindLocking, fmt.Sprintf("cannot tell who holds %s: %v", unknown.Name(), err), why)
	}
	return all, nil
}

// ErrUnreadable: a lease cannot be read here. LVM makes the volume with the leases larger on the host that needs more of
// them; another one has its old size until it takes the lock of such a volume.
var ErrUnreadable = errors.New("a lease cannot be read")

// A lease is written within two or three disk reads and writes of the host that wins it.
const (
	winnerPolls = 10
	winnerPause = 300 * time.Millisecond
)

func (lk *Locks) ExplainHeld(ctx context.Context, v model.Volume) error {
	holders, err := lk.winner(ctx, v)
	if err != nil {
		return api.NewError(api.KindHeld, fmt.Sprintf("%s is locked by another host, and its lease cannot be read to tell which (%v)", v.Name(), err))
	}
	return lk.HeldBy(v, holders)
}

// HeldBy says who else holds a volume, so that it cannot be had.
func (lk *Locks) HeldBy(v model.Volume, holders []model.Holder) error {
	var others []string
	for _, h := range holders {
		if h.Self {
			continue
		}
		others = append(others, h.Text(lk.Now()))
	}
	if len(others) == 0 && len(holders) > 0 {
		return api.NewError(api.KindLocking, fmt.Sprintf("%s has a lease of this host itself, left over from an lvmlockd that is gone; start lvmlockd with '--adopt 1', or reboot this host", v.Name()))
	}
	if len(others) == 0 {
		return api.NewError(api.KindHeld, fmt.Sprintf("%s was locked by another host a moment ago, and its lease is free now; try again", v.Name()))
	}
	text := fmt.Sprintf("%s is held %s", v.Name(), strings.Join(others, " and "))
	for _, h := range holders {
		if h.State == model.HostLive && !h.Self {
			vols := v.Name()
			if v.Pool != "" && v.LockLV != v.ID.LV { // the lock is the pool's, which can be active by itself
				vols += " " + v.VG + "/" + v.Pool
			}
			return api.NewError(api.KindHeld, fmt.Sprintf("%s; stop the guest that uses it there, or run 'lvchange -an %s' on %s if nothing does", text, vols, h.Label()))
		}
	}
	return api.NewError(api.KindHeld, text+"; never force the lock")
}

// winner reads who holds a volume that LVM says somebody does. While another host takes a
// lease, sanlock refuses it to us before that host's name stands on the disk: then we look
// again for a moment.
func (lk *Locks) winner(ctx context.Context, v model.Volume) (holders []model.Holder, err error) {
	for range winnerPolls {
		holders, err = lk.Leases.Holders(ctx, v.VG, v.LeaseOffset, v.LockLV)
		if err != nil || len(holders) > 0 {
			break
		}
		<-lk.After(winnerPause)
	}
	return holders, err
}

// HeldByUnresponsive: a volume is held by a host of which sanlock cannot say that it lives.
func (lk *Locks) HeldByUnresponsive(ctx context.Context, needs []model.Need) bool {
	for _, n := range needs {
		holders, err := lk.Leases.Holders(ctx, n.Volume.VG, n.Volume.LeaseOffset, n.Volume.LockLV)
		if err == nil && slices.ContainsFunc(holders, func(h model.Holder) bool { return !h.Self && h.State != model.HostLive }) {
			return true
		}
	}
	return false
}
