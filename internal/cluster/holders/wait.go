package holders

import (
	"context"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// Polling intervals for a lease.
const (
	convertPause = 300 * time.Millisecond
	convertTries = 10
	silentPause  = 5 * time.Second
)

// reliable polls the holders of a volume until no conversion is in progress and every holder is live. It waits for a
// failing holder only if wait is set.
func (l *Locks) reliable(ctx context.Context, v model.Volume, wait bool) ([]model.Holder, error) {
	for try := 1; ; {
		holders, err := l.Leases.Holders(ctx, v)
		if err != nil {
			return nil, api.Errorf(api.KindLocking, "%s was not transferred: cannot determine who holds it: %v", v.Name(), err)
		}
		silent := slices.IndexFunc(holders, func(h model.Holder) bool { return h.State != model.HostLive })
		pause := convertPause
		switch {
		case silent < 0 && !converting(holders):
			return holders, nil
		case silent >= 0:
			h := holders[silent]
			text := v.Name() + " is held " + h.Text(l.Now())
			if !wait {
				return nil, api.Errorf(api.KindHeld, "%s; locks are never forced, so use 'virtlvm lock transfer --wait' to wait for it", text)
			}
			if pause = silentPause; h.FreeIn > 0 {
				pause = min(pause, time.Duration(h.FreeIn)*time.Second)
			}
			if l.pause(ctx, pause) != nil {
				return nil, api.Errorf(api.KindHeld, "%s; stopped waiting for the lock", text)
			}
			continue
		}
		if try++; try > convertTries || l.pause(ctx, pause) != nil {
			return nil, api.Errorf(api.KindHeld, "%s is being converted to exclusive mode by one of %s; try again", v.Name(), labels(holders))
		}
	}
}

// holds reports whether a lease lists a host or is unreadable.
func (l *Locks) holds(ctx context.Context, v model.Volume, hostID int) bool {
	holders, err := l.Leases.Holders(ctx, v)
	return err != nil || slices.ContainsFunc(holders, func(h model.Holder) bool { return h.HostID == hostID })
}
