package guestsync

import (
	"context"
	"time"
)

// The request to stop a guest. It keeps a guest that crashes while it shuts down, or whose host fails then, from being
// restarted.
//
// Steps:
//  1. RequestStop writes the request to this host's note, with the time at which it expires.
//  2. If the guest is protected, it also stores the open run as not wanted.
//  3. The command asks libvirt to stop the guest, even if step 2 has failed. The end of the run then counts as deliberate.
//  4. If the guest keeps running, WithdrawStop deletes the request, and stores the run as wanted again.
//
// Commit point: for this host, the note in step 1; for the others, the save in step 2.
//
// After a crash: a restarted daemon finds the note, and its reconciliation makes up for step 2. It also makes the run
// wanted again when the request has expired. A boot voids the request, so after a crash of the host, the record decides:
// a protected guest stays down if step 2 has saved its run, and is otherwise restarted.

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
	request := n.Stop
	if request == nil || request.Boot != r.engine.BootID || request.Serial != n.Serial {
		return current
	}

	for key, until := range request.Commands {
		if r.engine.Uptime() < until {
			current[key] = until
		}
	}
	return current
}

// stopRequested reports whether a command is waiting for the end of a guest's run.
func (r *Registry) stopRequested(n note) bool { return len(r.stopRequests(n)) > 0 }

// RequestStop announces for a command that any end of the guest on this host within a period is deliberate.
func (r *Registry) RequestStop(ctx context.Context, key, uuid string, within time.Duration) error {
	if !r.notes.has(uuid) { // it is not registered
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

// changeStopRequests changes the requests in a guest's note, and stores the result in the record of a protected guest.
// After an error, it leaves the record to reconciliation.
func (r *Registry) changeStopRequests(ctx context.Context, uuid string, change func(map[string]time.Duration)) error {
	defer r.recheck(uuid)

	err := r.notes.update(uuid, func(n *note) {
		requests := r.stopRequests(*n)
		change(requests)
		n.Stop = nil
		if len(requests) > 0 {
			n.Stop = &stopRequest{Serial: n.Serial, Boot: r.engine.BootID, Commands: requests}
		}
	})
	r.logFailure(uuid, err) // it still applies in memory
	if !r.notes.get(uuid).Protected {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, stopRecordTimeout)
	defer cancel()
	return r.inTurn(ctx, uuid, func() error { return r.storeRunning(ctx, uuid, false) })
}
