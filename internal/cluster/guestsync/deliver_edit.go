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

// deliverEdit asks the holder of the record to fetch an edit that this host could not store. If that fails too, it tags
// the record, which needs no lock, so that no host starts the guest without the edit. It removes the tag once no edit
// is pending. storeErr is the result of the attempt to store this host's changes.
//
// While it is unknown whether an edit is pending, the tag stays as it is. Removing it could drop an edit. Adding it would
// stop the guest on all hosts without any sign of an edit, because this host cannot answer for its copy either.
func (r *Registry) deliverEdit(ctx context.Context, uuid string, storeErr error) error {
	entry, pending, err := r.pendingEdit(uuid)
	if err != nil {
		return err
	}
	if pending && record.Locked(storeErr) {
		r.notify(ctx, entry.Volume.VG, syncRequest{UUID: uuid, Pull: true})
		r.reread(ctx, uuid)
		entry, pending, err = r.pendingEdit(uuid)
		if err != nil {
			return err
		}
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

// pendingEdit returns the known record of a guest, and reports whether this host has an edit that it lacks. It works on a
// full disk.
func (r *Registry) pendingEdit(uuid string) (entry registration.Entry, pending bool, err error) {
	entry = r.memory(uuid).entry
	if !isListed(entry) { // unregistered meanwhile
		return entry, false, nil
	}
	if entry.Guest == nil {
		return entry, false, fmt.Errorf("%s has not read the record %s; see 'virtlvm status'", r.engine.Host, entry.Volume.Name())
	}

	reading, err := r.readCopy(uuid, entry.Name)
	if err != nil {
		return entry, false, err
	}
	return entry, reading.changes().hasEdit(entry.Guest), nil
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
