package guestsync

import (
	"context"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/statesync"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/libvirt/gueststate"
	"virtlvm/internal/peer/hosts"
)

// resetQuery is the request of callReset.
type resetQuery struct {
	UUID  string   `json:"uuid"`
	State []string `json:"state"` // by gueststate.Location.Name
}

// ResetState deletes state of a stopped guest from its record, if it has one, and from this host and the given ones.
// It returns the errors of those other hosts.
func (r *Registry) ResetState(ctx context.Context, uuid string, state, names []string) (failed map[string]string, err error) {
	if _, registered := r.Lookup(uuid); registered {
		err := r.changeDraft(ctx, uuid, func(draft *recordDraft) error { return r.resetInRecord(ctx, draft, state) })
		if err != nil {
			return nil, err
		}
	}

	query := resetQuery{UUID: uuid, State: state}
	if _, err := r.answerReset(ctx, r.engine.Host, query); err != nil {
		return nil, err
	}

	others := slices.DeleteFunc(slices.Clone(names), func(host string) bool { return host == r.engine.Host })
	_, missing := hosts.Ask(ctx, hosts.Group{Names: others}, r.engine.Remote.Branching("resets on"), callReset, nil, query)
	failed = map[string]string{}
	for _, m := range missing {
		failed[m.Host] = executor.PeerMessage(m.Err)
	}
	return failed, nil
}

// resetInRecord deletes state from a record, unless the guest is saved or may be running.
func (r *Registry) resetInRecord(ctx context.Context, draft *recordDraft, state []string) error {
	if r.inTransition(draft.uuid) {
		return inUse("it has been started on %s; stop it first", r.engine.Host)
	}
	if host := draft.Run.SavedOn(); host != "" {
		return inUse("it has a managed-save image on %s; start it and shut it down first", host)
	}
	if draft.Run.Open && r.runsElsewhere(ctx, r.memory(draft.uuid).entry) {
		return undetermined("%s has not recorded the end of its last run; see 'virtlvm status' on that host", draft.Run.Host.Name)
	}

	for _, name := range state {
		draft.Reset(draft.sections, name)
	}
	return nil
}

// answerReset deletes state of a stopped guest from this host.
func (r *Registry) answerReset(ctx context.Context, _ string, query resetQuery) (api.None, error) {
	if err := statesync.CheckUUID(query.UUID); err != nil {
		return api.None{}, err
	}

	defer r.recheck(query.UUID)
	if err := r.inTurn(ctx, query.UUID, func() error { return r.resetFiles(query) }); err != nil {
		return api.None{}, err
	}
	r.reread(ctx, query.UUID)
	return api.None{}, nil
}

// resetFiles removes state files, unless the guest is running or saved here. The caller has the guest's turn.
func (r *Registry) resetFiles(query resetQuery) error {
	local, err := r.files.read(query.UUID, r.memory(query.UUID).entry.Name)
	if err != nil {
		return err
	}
	if local.domain == nil {
		return nil
	}

	hasImage, outdated, err := r.imageOf(local.domain, r.memory(query.UUID).entry.Guest)
	if err != nil {
		return err
	}
	saved := hasImage && !outdated
	if saved || r.inTransition(query.UUID) {
		return fmt.Errorf("it has been started or saved on %s; shut it down first", r.engine.Host)
	}

	defined, err := r.Defined()
	if err != nil {
		return err
	}
	for _, location := range local.state {
		if !slices.Contains(query.State, location.Name) {
			continue
		}
		if other := gueststate.OtherUser(location.Path, query.UUID, defined, r.Resolver); other != "" {
			return fmt.Errorf("guest %s also uses %s on %s; give one of the guests another path", other, location.Path, r.engine.Host)
		}
		if err := gueststate.Replace(r.Resolver.Root+location.Path, gueststate.Item{}, labelOutdated); err != nil {
			return fmt.Errorf("cannot remove %s on %s: %w", location.Path, r.engine.Host, err)
		}
	}
	if slices.Contains(query.State, gueststate.TPM) {
		if err := r.states.PurgeKeptTPM(query.UUID); err != nil {
			return err
		}
	}

	removed := gueststate.Bundle{}
	for _, name := range query.State {
		removed[name] = gueststate.Item{}
	}
	return r.states.Replaced(query.UUID, removed)
}
