package guestsync

import (
	"context"
	"fmt"
	"slices"

	"virtlvm/internal/engine/executor"
	"virtlvm/internal/libvirt/gueststate"
)

// resetQuery is the request of callReset.
type resetQuery struct {
	UUID  string   `json:"uuid"`
	State []string `json:"state"` // by gueststate.Location.Name
}

// ResetState deletes state of a stopped guest from its record, if it has one, and from this host and the given ones.
// It returns the errors of those other hosts.
func (r *Registry) ResetState(ctx context.Context, uuid string, state, hosts []string) (failed map[string]string, err error) {
	if _, registered := r.Lookup(uuid); registered {
		if err := r.changeDraft(ctx, uuid, func(d *recordDraft) error {
			if r.inTransition(uuid) {
				return inUse("it has been started on %s; stop it first", r.engine.Host)
			}
			if host := d.Run.SavedOn(); host != "" {
				return inUse("it has a managed-save image on %s; start it and shut it down first", host)
			}
			if d.Run.Open && r.runsElsewhere(ctx, r.memory(uuid).entry) {
				return undetermined("%s has not recorded the end of its last run; see 'virtlvm status' on that host", d.Run.Host.Name)
			}
			for _, name := range state {
				d.Reset(d.sections, name)
			}
			return nil
		}); err != nil {
			return nil, err
		}
	}
	q, failed := resetQuery{uuid, state}, map[string]string{}
	if _, err := r.answerReset(ctx, r.engine.Host, q); err != nil {
		return nil, err
	}
	for _, host := range hosts {
		if host == r.engine.Host {
			continue
		}
		if err := callReset.Send(ctx, r.engine.Remote, host, q); err != nil {
			failed[host] = executor.PeerMessage(err)
		}
	}
	return failed, nil
}

// answerReset answers callReset.
func (r *Registry) answerReset(ctx context.Context, _ string, q resetQuery) (none struct{}, err error) {
	if err := checkUUID(q.UUID); err != nil {
		return none, err
	}
	defer r.recheck(q.UUID)
	if err := r.inTurn(ctx, q.UUID, func() error { return r.resetFiles(q) }); err != nil {
		return none, err
	}
	r.reread(ctx, q.UUID)
	return none, nil
}

func (r *Registry) resetFiles(q resetQuery) error {
	local, err := r.files.read(q.UUID, r.memory(q.UUID).entry.Name)
	if err != nil || local.domain == nil {
		return err
	}
	switch saved, outdated, err := r.imageOf(local.domain, r.memory(q.UUID).entry.Guest); {
	case err != nil:
		return err
	case saved && !outdated, r.inTransition(q.UUID):
		return fmt.Errorf("it has been started or saved on %s; shut it down first", r.engine.Host)
	}
	all, err := r.Defined()
	if err != nil {
		return err
	}
	for _, l := range local.state {
		if !slices.Contains(q.State, l.Name) {
			continue
		}
		if other := gueststate.OtherUser(l.Path, q.UUID, all, r.Resolver); other != "" {
			return fmt.Errorf("guest %s also uses %s on %s; give one of the guests another path", other, l.Path, r.engine.Host)
		}
		if err := gueststate.Replace(r.Resolver.Root+l.Path, gueststate.Item{}, labelOutdated); err != nil {
			return fmt.Errorf("cannot remove %s on %s: %w", l.Path, r.engine.Host, err)
		}
	}
	return nil
}
