package holders

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// hints returns the recorded holders in a VG, or none if the database is unavailable.
func (l *Locks) hints(ctx context.Context, vgUUID string) map[model.VolumeID]model.LockHint {
	all, err := l.Hints.LockHints(ctx, vgUUID)
	if err != nil {
		l.Log.Debug("cannot read the last known lock holders", "err", err)
	}
	byVolume := make(map[model.VolumeID]model.LockHint, len(all))
	for _, h := range all {
		byVolume[h.Volume] = h
	}
	return byVolume
}

// correct updates the hints that differ from an observation, and reports when each state was first observed.
func (l *Locks) correct(ctx context.Context, all []observedLock, hints map[model.VolumeID]model.LockHint) {
	now := l.Now()
	var put []model.LockHint
	for i := range all {
		s := &all[i]
		if s.Known == api.KnownUnknown || s.Converting || s.odd {
			continue
		}
		old, recorded := hints[s.volume.ID]
		found := model.LockHint{Volume: s.volume.ID, Name: s.Volume, Mode: model.ModeOff, Since: now.UnixMilli()}
		for _, h := range s.Hosts {
			mode := model.LockMode(h.Mode)
			if mode == model.ModeOff {
				continue
			}
			if found.Host = h.Host; found.Mode == model.ModeSH {
				found.Host = "" // several holders
			}
			found.Mode = mode
		}
		if recorded && old.Host == found.Host && old.Mode == found.Mode {
			found.Since, found.Was, found.WrongAt = old.Since, old.Was, old.WrongAt
		} else if recorded {
			found.Was, found.WrongAt = hintText(old), now.UnixMilli()
		}
		for j := range s.Hosts {
			if h := &s.Hosts[j]; h.Host == found.Host && h.Mode == string(found.Mode) {
				h.Since = time.UnixMilli(found.Since)
			}
		}
		if found != old && (recorded || found.Mode != model.ModeOff) {
			put = append(put, found)
		}
	}
	l.change(ctx, put, nil)
}

// record stores the new holder after a transfer, without marking the previous hint as stale.
func (l *Locks) record(ctx context.Context, v model.Volume, host string) {
	h := l.hints(ctx, v.ID.VG)[v.ID]
	h.Volume, h.Name, h.Host, h.Mode, h.Since = v.ID, v.Name(), host, model.ModeEX, l.Now().UnixMilli()
	l.change(ctx, []model.LockHint{h}, nil)
}

// forget deletes the hints of volumes that are missing from a complete VG listing.
func (l *Locks) forget(ctx context.Context, vols []model.Volume) {
	if len(vols) == 0 {
		return
	}
	there := make(map[model.VolumeID]bool, len(vols))
	for _, v := range vols {
		there[v.ID] = true
	}
	var gone []model.VolumeID
	for id := range l.hints(ctx, vols[0].ID.VG) {
		if !there[id] {
			gone = append(gone, id)
		}
	}
	l.change(ctx, nil, gone)
}

func (l *Locks) change(ctx context.Context, put []model.LockHint, gone []model.VolumeID) {
	if err := l.Hints.ChangeLockHints(context.WithoutCancel(ctx), put, gone); err != nil {
		l.Log.Debug("cannot record the lock holders", "err", err)
	}
}

// Stale lists the hints that an observation has contradicted, newest first. An empty vg selects all VGs.
func (l *Locks) Stale(ctx context.Context, vg string) ([]api.StaleHint, error) {
	hints, err := l.Hints.LockHints(ctx, "")
	if err != nil {
		return nil, err
	}
	all := []api.StaleHint{}
	for _, h := range hints {
		if h.WrongAt != 0 && (vg == "" || strings.HasPrefix(h.Name, vg+"/")) {
			all = append(all, api.StaleHint{Volume: h.Name, Was: h.Was, Host: h.Host, Mode: string(h.Mode), At: time.UnixMilli(h.WrongAt)})
		}
	}
	slices.SortStableFunc(all, func(a, b api.StaleHint) int { return b.At.Compare(a.At) })
	return all, nil
}

// hintText formats a hint as "kvm-a(ex)", "several(sh)" or "nobody".
func hintText(h model.LockHint) string {
	switch {
	case h.Mode == model.ModeOff:
		return "nobody"
	case h.Host == "":
		return fmt.Sprintf("several(%s)", h.Mode)
	}
	return fmt.Sprintf("%s(%s)", h.Host, h.Mode)
}
