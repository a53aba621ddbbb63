package activation

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/engine/message"
)

// releaseTimeout bounds a release request, for which the holder runs one LVM command.
const releaseTimeout = 20 * time.Second

// acquireContended is Acquire with one retry after asking other hosts to release retained locks. It returns what it
// acquired even on error.
func (aq *Acquirer) acquireContended(ctx context.Context, t Request, vg string, needs []model.Need) ([]Acquired, error) {
	got, err := aq.Acquire(ctx, t, vg, needs)
	// After boot, it takes a while to learn whether the holder is alive.
	for errors.Is(err, locking.ErrUnsettled) && aq.Boot.RetryAutostart(ctx) {
		got, err = aq.Acquire(ctx, t, vg, needs)
	}
	contended := aq.Remote.Configured() && api.KindOf(err) == api.KindHeld && aq.Locks.For(vg).Capabilities().Retention
	if contended {
		if err := aq.requestRelease(ctx, t.Owner, needs, err); err != nil {
			return nil, err
		}
		got, err = aq.Acquire(ctx, t, vg, needs)
	}
	return got, err
}

// StartMetCommand reports whether the hook has last refused a guest because a command of another host had its record. It does so
// only once for each refusal, and not after a restart of the daemon.
func (co *Commands) StartMetCommand(uuid string) bool {
	_, hasMet := co.Acquirer.metCommand.LoadAndDelete(uuid)
	return hasMet
}

// requestRelease asks the holders to release the volumes. It returns nil if a retry may succeed, also because they
// have released them meanwhile, and otherwise the refusal with the holder's reason.
func (aq *Acquirer) requestRelease(ctx context.Context, owner string, needs []model.Need, refused error) error {
	for _, n := range needs {
		v := n.Volume
		holders, err := aq.Locks.Holders(ctx, v)
		if err != nil {
			return refused
		}
		for _, h := range holders {
			bothShare := n.Role.Mode() == model.ModeSH && h.Mode == model.ModeSH
			if h.Self || bothShare {
				continue
			}
			if h.State != model.HostLive || h.Host == "" {
				return refused
			}
			short, cancel := context.WithTimeout(ctx, releaseTimeout)
			err := api.CallRelease.Send(short, aq.Remote, h.Host, api.ReleaseRequest{Volume: v.Name(), VGUUID: v.ID.VG, LVUUID: v.ID.LV})
			cancel()
			if err != nil {
				if v.LV == model.RecordLV(owner) && isKeptByCommand(err) {
					aq.metCommand.Store(owner, true)
				}
				return keptByPeer(v, h.Host, h.Text(aq.Now()), refused, err)
			}
		}
	}
	return nil
}

// mayHaveWriter reports whether a guest on another host may be writing a volume in spite of a lock in that mode. That
// is possible while the guest migrates, which needs peers. Volumes tagged as shared have no exclusive writer.
func (aq *Acquirer) mayHaveWriter(v model.Volume, mode model.LockMode) bool {
	return aq.Remote.Configured() && mode == model.ModeSH && !v.HasTag(model.TagShared)
}

// checkSharers refuses shared access to a volume that a guest on another host writes. Hosts of unknown liveness are
// queried too.
func (aq *Acquirer) checkSharers(ctx context.Context, all []Acquired) error {
	byVG := map[string][]model.Volume{}
	for _, t := range all {
		if t.hold.Phase == model.PhaseHeld && aq.mayHaveWriter(t.volume, t.hold.Mode) {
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

// CanShare predicts the result of checkSharers for one volume, which it does not acquire.
func (aq *Acquirer) CanShare(ctx context.Context, v model.Volume, role model.Role) error {
	if !aq.mayHaveWriter(v, role.Mode()) {
		return nil
	}
	return aq.askSharers(ctx, v.VG, []model.Volume{v})
}

// askSharers makes two rounds, because a single one could reach the destination before the writer arrives and the
// source after it leaves. The writer cannot migrate again while this host shares the volume.
func (aq *Acquirer) askSharers(ctx context.Context, vg string, vols []model.Volume) error {
	for range 2 {
		holders, err := aq.Locks.HoldersOf(ctx, vg, vols, locking.Hints{})
		if err != nil {
			return err
		}
		for _, v := range vols {
			for _, h := range holders[v.LockLV] {
				if h.Self { // dead hosts are not listed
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
	q := api.WritersQuery{Volumes: []api.LentVolume{{VGUUID: v.ID.VG, LVUUID: v.ID.LV, Name: v.Name()}}}
	answer, err := api.CallWriters.Do(ctx, aq.Remote, host, q)
	for err != nil && executor.Unreachable(err) && aq.Boot.RetryAutostart(ctx) {
		answer, err = api.CallWriters.Do(ctx, aq.Remote, host, q)
	}
	if err != nil {
		return api.Errorf(api.KindUnknown, "%s is shared with %s, which did not report whether a guest there writes to it: %s; "+
			"retry when that host responds (%s then exempts a volume that is only used in shared mode from this check)",
			v.Name(), host, executor.PeerMessage(err), api.Advise("virtlvm volume template %s", v.Name()))
	}
	if answer.Volume != "" {
		return api.Errorf(api.KindHeld, "%s is in use for writing by guest %s, which is being migrated from or to %s", v.Name(), message.Quote(answer.Guest), host)
	}
	return nil
}
