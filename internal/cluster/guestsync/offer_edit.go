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
// the record, which needs no lock, so that no host starts the guest without the edit.
func (r *Registry) offerEdit(ctx context.Context, uuid string, stored error) error {
	pending := func() (registration.Entry, bool) {
		e := r.memory(uuid).entry
		c, _, err := r.localChanges(uuid, e.Name, false)
		return e, err == nil && e.Guest != nil && c.hasEdit(e.Guest)
	}
	e, waits := pending()
	if waits && record.Locked(stored) {
		r.notify(ctx, e.Volume.VG, syncRequest{UUID: uuid, Pull: true})
		r.reread(ctx, uuid)
		e, waits = pending()
	}
	tag := []string{model.TagEdited + r.engine.Host}
	switch tagged := slices.Contains(editors(e.Volume), r.engine.Host); {
	case waits && stored != nil && !errors.Is(stored, errLater):
		var err error
		if !tagged {
			err = r.retag(ctx, e, tag, nil)
		}
		if record.Locked(stored) {
			stored = errors.New("its record is locked, and the holder is migrating it or does not respond")
		}
		return errors.Join(fmt.Errorf("the edit of its definition on this host is not stored yet: %w", stored), err)
	case !waits && tagged:
		return r.retag(ctx, e, nil, tag)
	}
	return nil
}

// editors returns the hosts that have tagged a record because they could not store an edit.
func editors(v model.Volume) (hosts []string) {
	for _, tag := range v.Tags {
		if host, ok := strings.CutPrefix(tag, model.TagEdited); ok {
			hosts = append(hosts, host)
		}
	}
	return hosts
}
