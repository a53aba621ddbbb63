package guestsync

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/cluster/record/registration"
)

// offerEdit asks the holder of the record to fetch an edit that this host could not store. If that fails too, it tags
// the record, which needs no lock, so that no host starts the guest without the edit. It removes the tag once no edit
// is pending. storeErr is the result of the attempt to store this host's changes.
func (r *Registry) offerEdit(ctx context.Context, uuid string, storeErr error) error {
	entry, pending := r.pendingEdit(uuid)
	if pending && record.Locked(storeErr) {
		r.notify(ctx, entry.Volume.VG, syncRequest{UUID: uuid, Pull: true})
		r.reread(ctx, uuid)
		entry, pending = r.pendingEdit(uuid)
	}

	tags := []string{model.TagEdited + r.engine.Host}
	tagged := slices.Contains(editors(entry.Volume), r.engine.Host)
	if !pending && tagged {
		return r.retag(ctx, entry, nil, tags)
	}
	storeFailed := storeErr != nil && !errors.Is(storeErr, errLater)
	if !pending || !storeFailed {
		return nil
	}

	var tagErr error
	if !tagged {
		tagErr = r.retag(ctx, entry, tags, nil)
	}
	cause := storeErr
	if record.Locked(storeErr) {
		cause = errors.New("its record is locked, and the holder is migrating it or does not respond")
	}
	return errors.Join(fmt.Errorf("the edit of its definition on this host is not stored yet: %w", cause), tagErr)
}

// pendingEdit returns the known record of a guest, and reports whether this host is known to have an edit that it lacks.
func (r *Registry) pendingEdit(uuid string) (registration.Entry, bool) {
	entry := r.memory(uuid).entry
	changes, _, err := r.localChanges(uuid, entry.Name, false)
	if err != nil || entry.Guest == nil {
		return entry, false
	}
	return entry, changes.hasEdit(entry.Guest)
}

// editors returns the hosts that have tagged a record because they could not store an edit.
func editors(v model.Volume) []string {
	var hosts []string
	for _, tag := range v.Tags {
		if host, ok := strings.CutPrefix(tag, model.TagEdited); ok {
			hosts = append(hosts, host)
		}
	}
	return hosts
}
