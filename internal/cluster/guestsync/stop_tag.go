package guestsync

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record/registration"
)

// A host cannot store a deliberate stop while it shares the record's lock, for example with the failed source of a
// migration. It tags the record instead, which needs no lock on the volume. The tag names the run, so a host on which
// the guest keeps running voids it by opening a new run.

func stopTag(serial uint64) string { return model.TagStopped + strconv.FormatUint(serial, 10) }

// stopTagged reports whether a host has seen the run end on purpose. The source of a migration may have
// closed the run as failed since.
func stopTagged(v model.Volume, run registration.Run) bool {
	return (run.Open || run.Wanted) && v.HasTag(stopTag(run.Serial))
}

// tagStop tags the record if it lacks a deliberate stop on this host.
func (r *Registry) tagStop(ctx context.Context, uuid string) error {
	e, n := r.memory(uuid).entry, r.notes.get(uuid)
	if e.Guest == nil || e.Guest.HA == nil || n.ID != e.Guest.ID || !n.End.stops(e.Guest.Run) || stopTagged(e.Volume, e.Guest.Run) {
		return nil
	}
	if err := r.retag(ctx, e, []string{stopTag(n.End.Serial)}, nil); err != nil {
		return fmt.Errorf("its stop on this host is not stored yet, so another host may restart it: %w", err)
	}
	return nil
}

// offerStop brings the stop tags of a record up to date.
func (r *Registry) offerStop(ctx context.Context, uuid string) error {
	err := r.tagStop(ctx, uuid)
	e := r.memory(uuid).entry
	if err != nil || e.Guest == nil {
		return err
	}
	run := e.Guest.Run
	if stopTagged(e.Volume, run) {
		return nil
	}
	obsolete := slices.DeleteFunc(e.Volume.TagsWith(model.TagStopped), func(tag string) bool {
		serial, err := strconv.ParseUint(strings.TrimPrefix(tag, model.TagStopped), 10, 64)
		return err != nil || serial > run.Serial
	})
	if len(obsolete) == 0 {
		return nil
	}
	return r.retag(ctx, e, nil, obsolete)
}
