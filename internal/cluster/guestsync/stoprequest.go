package guestsync

import (
	"context"
	"time"
)

// stopRecordTimeout bounds how long the shared storage can delay a stop.
const stopRecordTimeout = 5 * time.Second

// stopRequest says that an administrator has asked a run to end. Meanwhile, the record shows the open run as not wanted, so
// the guest stays down however that ends.
type stopRequest struct {
	Serial uint64 `json:"serial"`
	Boot   string `json:"boot"`
	// Until restores the protection of a guest that ignores the request, if its command is lost.
	Until time.Duration `json:"until"` // uptime
}

func (r *Registry) stopRequested(n note) bool {
	q := n.Stop
	if q == nil || q.Boot != r.e.BootID {
		return false
	}
	return q.Serial == n.Serial && r.e.Uptime() < q.Until
}

// RequestStop announces that any end of the guest on this host within a period is deliberate.
func (r *Registry) RequestStop(ctx context.Context, uuid string, within time.Duration) error {
	n := r.notes.get(uuid)
	if n.VG == "" { // it is not registered
		return nil
	}
	return r.setStopRequest(ctx, uuid, &stopRequest{Serial: n.Serial, Boot: r.e.BootID, Until: r.e.Uptime() + within})
}

// WithdrawStop undoes RequestStop for a guest that keeps running.
func (r *Registry) WithdrawStop(ctx context.Context, uuid string) error {
	if r.notes.get(uuid).Stop == nil {
		return nil
	}
	return r.setStopRequest(ctx, uuid, nil)
}

// setStopRequest leaves the record to reconciliation after an error.
func (r *Registry) setStopRequest(ctx context.Context, uuid string, q *stopRequest) error {
	defer r.recheck(uuid)
	r.logFailure(uuid, r.notes.update(uuid, func(n *note) { n.Stop = q })) // it still applies in memory
	if !r.notes.get(uuid).Protected {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, stopRecordTimeout)
	defer cancel()
	return r.inTurn(ctx, uuid, func() error { return r.storeRunning(ctx, uuid, false) })
}
