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
	// Commands has the uptime at which the request of each waiting command expires, by key. That restores the protection of a
	// guest that ignores the request, if the command is lost. The map is never modified.
	Commands map[string]time.Duration `json:"commands"`
}

// stopRequests returns a copy of the Commands that still apply to a guest's run.
func (r *Registry) stopRequests(n note) map[string]time.Duration {
	current := map[string]time.Duration{}
	q := n.Stop
	if q == nil || q.Boot != r.engine.BootID || q.Serial != n.Serial {
		return current
	}
	for key, until := range q.Commands {
		if r.engine.Uptime() < until {
			current[key] = until
		}
	}
	return current
}

func (r *Registry) stopRequested(n note) bool { return len(r.stopRequests(n)) > 0 }

// RequestStop announces for a command that any end of the guest on this host within a period is deliberate.
func (r *Registry) RequestStop(ctx context.Context, key, uuid string, within time.Duration) error {
	if r.notes.get(uuid).VG == "" { // it is not registered
		return nil
	}
	return r.changeStopRequests(ctx, uuid, func(all map[string]time.Duration) { all[key] = r.engine.Uptime() + within })
}

// WithdrawStop undoes a command's RequestStop for a guest that keeps running.
func (r *Registry) WithdrawStop(ctx context.Context, key, uuid string) error {
	if r.notes.get(uuid).Stop == nil {
		return nil
	}
	return r.changeStopRequests(ctx, uuid, func(all map[string]time.Duration) { delete(all, key) })
}

// changeStopRequests leaves the record to reconciliation after an error.
func (r *Registry) changeStopRequests(ctx context.Context, uuid string, change func(map[string]time.Duration)) error {
	defer r.recheck(uuid)
	unsaved := r.notes.update(uuid, func(n *note) {
		all := r.stopRequests(*n)
		change(all)
		n.Stop = nil
		if len(all) > 0 {
			n.Stop = &stopRequest{Serial: n.Serial, Boot: r.engine.BootID, Commands: all}
		}
	})
	r.logFailure(uuid, unsaved) // it still applies in memory
	if !r.notes.get(uuid).Protected {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, stopRecordTimeout)
	defer cancel()
	return r.inTurn(ctx, uuid, func() error { return r.storeRunning(ctx, uuid, false) })
}
