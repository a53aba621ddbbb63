package activation

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/message"
	"virtlvm/internal/model"
)

// releaseTimeout bounds the question to a holder, which runs one LVM command.
const releaseTimeout = 20 * time.Second

// acquireContended is acquire, but where other hosts hold a volume they are asked, once, to
// let go of what they only retain. No turn is held meanwhile. What was taken is returned with an
// error as well.
func (aq *Acquirer) acquireContended(ctx context.Context, t Request, vg string, needs []model.Need) ([]Acquired, error) {
	got, err := aq.Acquire(ctx, t, vg, needs)
	// Whether the host that has a volume lives, or has come back without it, is known soon.
	for api.KindOf(err) == api.KindHeld && aq.Boot.IsAutostart(ctx) && aq.Locks.HeldByUnresponsive(ctx, needs) && aq.Boot.RetryAutostart(ctx) {
		got, err = aq.Acquire(ctx, t, vg, needs)
	}
	another := aq.Remote.Configured() && api.KindOf(err) == api.KindHeld && !aq.Scope.Claimed(vg)
	if another {
		if err := aq.requestRelease(ctx, needs, err); err != nil {
			return nil, err
		}
		got, err = aq.Acquire(ctx, t, vg, needs)
	}
	if err == nil && model.IsGuest(t.Owner) && (another || aq.Now().Sub(t.listed) > listingMaxAge) {
		err = aq.recheckContent(ctx, vg, needs)
	}
	return got, err
}

// requestRelease returns nil where a second try makes sense, or why the volumes were refused
// and what the holder says of it.
func (aq *Acquirer) requestRelease(ctx context.Context, needs []model.Need, refused error) error {
	asked := false
	for _, n := range needs {
		v := n.Volume
		holders, err := aq.Leases.Holders(ctx, v.VG, v.LeaseOffset, v.LockLV)
		if err != nil {
			return refused
		}
		for _, h := range holders {
			if h.Self || n.Role.Mode() == model.ModeSH && h.Mode == model.ModeSH {
				continue
			}
			if h.State != model.HostLive || h.Host == "" {
				return refused
			}
			short, cancel := context.WithTimeout(ctx, releaseTimeout)
			var answer api.ReleaseAnswer
			err := aq.Remote.Call(short, h.Host, api.RoutePeerRelease, api.ReleaseRequest{Volume: v.Name(), VGUUID: v.ID.VG, LVUUID: v.ID.LV}, &answer)
			cancel()
			if err != nil {
				why := executor.PeerMessage(err)
				// The holder itself says what uses it and what to do: nothing is left to be guessed.
				if is, ok := strings.CutPrefix(why, v.Name()+" "); ok && executor.Answered(err) {
					return api.NewError(api.KindHeld, fmt.Sprintf("%s is held %s, where it %s", v.Name(), h.Text(aq.Now()), strings.Replace(is, " on "+h.Host, "", 1)))
				}
				return api.NewError(api.KindHeld, fmt.Sprintf("%v (%s was asked for it: %s)", refused, h.Host, why))
			}
			asked = true
		}
	}
	if !asked {
		return refused
	}
	return nil
}

// checkSharers asks the other hosts that share a volume whether one of their guests
// writes it (rule 5): a reader must not slip in while a writer is lent between two hosts. A
// volume tagged as shared is never written exclusively and needs no question. A host of which
// is not known whether it lives is asked like any other.
func (aq *Acquirer) checkSharers(ctx context.Context, all []Acquired) error {
	if !aq.Remote.Configured() {
		return nil // without peers nothing can be lent
	}
	byVG := map[string][]model.Volume{}
	for _, t := range all {
		if t.hold.Phase == model.PhaseHeld && t.hold.Mode == model.ModeSH && !t.volume.HasTag(model.TagShared) {
			byVG[t.vg] = append(byVG[t.vg], t.volume)
		}
	}
	for _, vg := range slices.Sorted(maps.Keys(byVG)) {
		if err := aq.askSharers(ctx, vg, byVG[vg]); err != nil {
			return err
		}
	}
	return nil
}

// askSharers asks them all twice: the first time the destination of a migration may say no before the
// writer has come to it, and the source when the writer has left. It moves no further while this host shares
// the volume, since the destination cannot take it exclusively.
func (aq *Acquirer) askSharers(ctx context.Context, vg string, vols []model.Volume) error {
	for range 2 {
		holders, err := aq.Locks.HoldersOf(ctx, vg, vols)
		if err != nil {
			return err
		}
		for _, v := range vols {
			for _, h := range holders[v.LockLV] {
				if h.Self { // a dead host is not among them
					continue
				}
				if err := aq.askWriter(ctx, h.Label(), v); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

func (aq *Acquirer) askWriter(ctx context.Context, host string, v model.Volume) error {
	var answer api.WritersAnswer
	q := api.WritersQuery{Volumes: []api.LentVolume{{VGUUID: v.ID.VG, LVUUID: v.ID.LV, Name: v.Name()}}}
	err := aq.Remote.Call(ctx, host, api.RoutePeerWriters, q, &answer)
	for err != nil && executor.Unreachable(err) && aq.Boot.RetryAutostart(ctx) {
		err = aq.Remote.Call(ctx, host, api.RoutePeerWriters, q, &answer)
	}
	if err != nil {
		return api.NewError(api.KindUnknown, fmt.Sprintf("%s is shared with %s, which cannot say whether a guest there writes it: %s; a volume that is only ever shared can be tagged: lvchange --addtag %s %s",
			v.Name(), host, executor.PeerMessage(err), model.TagShared, v.Name()))
	}
	if answer.Volume != "" {
		return api.NewError(api.KindHeld, fmt.Sprintf("%s is written by guest %s, which is being migrated from or to %s", v.Name(), message.Quote(answer.Guest), host))
	}
	return nil
}
