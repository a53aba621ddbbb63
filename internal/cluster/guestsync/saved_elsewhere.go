package guestsync

import (
	"context"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/profile"
	"virtlvm/internal/libvirt/domain"
)

// checkReportedImage refuses to boot an unregistered guest if the host that locked its disks last does not answer, and has reported
// a managed-save image of it. holder is that host, or "".
func (r *Registry) checkReportedImage(ctx context.Context, dom *domain.Domain, holder string) error {
	if r.wasJustDiscarded(dom.UUID) || holder == "" || r.engine.Scope.Removed(holder) {
		return nil
	}
	if kept, _ := profile.In(r.State).Profile(holder); !slices.Contains(kept.Saved, dom.UUID) {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, savedTimeout)
	defer cancel()
	answer, err := callSaved.Do(ctx, r.engine.Remote.Impatient(), holder, savedQuery{UUID: dom.UUID})
	if err != nil {
		return savedOnAbsentHost(dom.Name, holder)
	}
	return answer.refusal(holder)
}

// wasJustDiscarded reports whether a guest's saved memory is given up for this start. After a start that has failed, the guest may
// have been saved anew.
func (r *Registry) wasJustDiscarded(uuid string) bool {
	const lasts = 5 * time.Minute
	stored, _ := r.discarded.Load(uuid)
	at, found := stored.(time.Time)
	return found && time.Since(at) < lasts
}

func savedOnAbsentHost(guest, host string) error {
	return undetermined("it has a managed-save image on %s, which does not respond; "+
		"start it there when that host is back, or boot it without its saved memory with %s",
		host, api.Advise("virtlvm guest start %s --discard-saved", guest))
}
