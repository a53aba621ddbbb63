package locking

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/san/lease"
)

// HoldersOf returns the holders of volumes of one VG, by LockLV. It fails unless all of them are known.
func (lk *Locks) HoldersOf(ctx context.Context, vg string, vols []model.Volume, hints Hints) (map[string][]model.Holder, error) {
	backend := lk.For(vg)
	all, err := backend.Query(ctx, vg, vols, hints)
	unknown := vols[0]
	for _, v := range vols {
		if _, known := all[v.LockLV]; err == nil && !known {
			unknown, err = v, errors.New("its lease is not at the offset that LVM reports")
		}
	}
	if err != nil {
		why := err
		if backend.Capabilities().Source == api.KnownLease {
			why = ErrUnreadable
		}
		return nil, api.WrapError(api.KindLocking, fmt.Sprintf("cannot determine who holds %s: %v", unknown.Name(), err), why)
	}
	return all, nil
}

// ErrUnreadable means that a lease cannot be read here. After another host extends the lease volume, this host sees the
// old size until it locks a volume in the new area.
var ErrUnreadable = errors.New("a lease cannot be read")

// The winner of a lease writes it within two or three disk operations.
const (
	winnerPolls = 10
	winnerPause = 300 * time.Millisecond
)

// ExplainHeld returns the refusal for a volume that another host has locked.
func (lk *Locks) ExplainHeld(ctx context.Context, v model.Volume) error {
	holders, err := lk.winner(ctx, v)
	if err != nil {
		return api.Errorf(api.KindHeld, "%s is locked by another host, which cannot be identified (%v)", v.Name(), err)
	}
	return lk.HeldBy(v, holders)
}

// ErrUnsettled marks a refusal that may soon resolve itself: the lock has just been released, or a holder is not known
// to be alive.
var ErrUnsettled = errors.New("the lock holder is changing")

// HeldBy returns the refusal for a volume with the given holders.
func (lk *Locks) HeldBy(v model.Volume, holders []model.Holder) error {
	var others []string
	var cause error
	for _, h := range holders {
		if h.Self {
			continue
		}
		others = append(others, h.Text(lk.Now()))
		if h.State != model.HostLive {
			cause = ErrUnsettled
		}
	}
	if len(others) == 0 && len(holders) > 0 {
		return api.Errorf(api.KindLocking, "%s has an orphaned lease from a previous lvmlockd process on this host; %s",
			v.Name(), lease.AdoptionRemedy)
	}
	if len(others) == 0 {
		return api.WrapError(api.KindHeld, fmt.Sprintf("%s was locked by another host a moment ago, but is now free; try again", v.Name()), ErrUnsettled)
	}
	text := fmt.Sprintf("%s is held %s", v.Name(), strings.Join(others, " and "))
	for _, h := range holders {
		if h.State == model.HostLive && !h.Self {
			advice := api.Textf("%s; stop the guest that uses it there, or run %s if it is unused", text, deactivation(v, h))
			held := api.WrapError(api.KindHeld, advice.Message, cause)
			held.Remedies = advice.Remedies
			return held
		}
	}
	return api.WrapError(api.KindHeld, text+"; do not force the lock", cause)
}

// deactivation advises the command that makes a host give up a volume.
func deactivation(v model.Volume, h model.Holder) api.Text {
	volumes := []string{v.Name()}
	if v.Pool != "" && v.LockLV != v.ID.LV { // the pool owns the lock and can be active on its own
		volumes = append(volumes, v.VG+"/"+v.Pool)
	}
	if h.Host == "" || h.Twin { // no name leads to that host
		return api.Textf("%s on %s", api.Advise("lvchange -an %s", volumes), h.Label())
	}
	return api.Textf("%s", api.AdviseOn(h.Host, "lvchange -an %s", volumes))
}

// winner polls for the holder of a refused lock. sanlock refuses a contended lease before the winner's name is on disk.
func (lk *Locks) winner(ctx context.Context, v model.Volume) (holders []model.Holder, err error) {
	for range winnerPolls {
		holders, err = lk.Holders(ctx, v)
		if err != nil || len(holders) > 0 {
			break
		}
		<-lk.After(winnerPause)
	}
	return holders, err
}
