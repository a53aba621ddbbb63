package guestsync

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record/registration"
)

// A host cannot store a deliberate stop while it shares the record's lock, for example with the failed source of a
// migration. It tags the record instead, which needs no lock on the volume. The tag names the run, so a host on which
// the guest keeps running voids it by opening a new run.

// stopTag returns the tag for the deliberate stop of a run.
func stopTag(serial uint64) string { return model.TagStopped + strconv.FormatUint(serial, 10) }

// stopTagged reports whether a host has seen the run end on purpose. The source of a migration may have
// closed the run as failed since.
func stopTagged(v model.Volume, run registration.Run) bool {
	return !showsStop(run) && v.HasTag(stopTag(run.Serial))
}

// tagStop tags the record of a protected guest if it lacks a deliberate stop on this host.
func (r *Registry) tagStop(ctx context.Context, uuid string) error {
	entry := r.memory(uuid).entry
	noted := r.notes.get(uuid)
	if entry.Guest == nil || entry.Guest.HA == nil {
		return nil
	}

	recordLacksStop := noted.ID == entry.Guest.ID && noted.End.stops(entry.Guest.Run)
	if !recordLacksStop || stopTagged(entry.Volume, entry.Guest.Run) {
		return nil
	}
	if err := r.retag(ctx, entry, []string{stopTag(noted.End.Serial)}, nil); err != nil {
		return fmt.Errorf("its stop on this host is not stored yet, so another host may restart it: %w", err)
	}
	return nil
}

// syncStopTags brings the stop tags of a record up to date.
func (r *Registry) syncStopTags(ctx context.Context, uuid string) error {
	if err := r.tagStop(ctx, uuid); err != nil {
		return err
	}

	entry := r.memory(uuid).entry
	if entry.Guest == nil || stopTagged(entry.Volume, entry.Guest.Run) {
		return nil
	}

	// A tag of a later run stays, because this host may not have read that run yet.
	var obsolete []string
	for _, tag := range entry.Volume.TagsWith(model.TagStopped) {
		serial, err := strconv.ParseUint(strings.TrimPrefix(tag, model.TagStopped), 10, 64)
		if err == nil && serial <= entry.Guest.Run.Serial {
			obsolete = append(obsolete, tag)
		}
	}
	if len(obsolete) == 0 {
		return nil
	}
	return r.retag(ctx, entry, nil, obsolete)
}
