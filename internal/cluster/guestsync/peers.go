package guestsync

import (
	"context"
	"maps"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/statesync"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/libvirt/running"
	"virtlvm/internal/peer/hosts"
)

// syncRequest is the request of callSync.
type syncRequest struct {
	UUID string `json:"uuid"`
	VG   string `json:"vg"`
	// Pull asks the host that runs the guest to fetch edits.
	Pull bool `json:"pull,omitempty"`
	// Scan is set if the guest has been registered or unregistered.
	Scan bool `json:"scan,omitempty"`
	// Withdraw asks for the removal of a definition and state that exist only because of the registration.
	Withdraw bool `json:"withdraw,omitempty"`
}

// announce tells the other hosts about a changed record. They would otherwise notice it at their next scan.
func (r *Registry) announce(ctx context.Context, uuid string) {
	var due bool
	r.withGuest(uuid, func(g *guestMemory) {
		due = g.announce
		g.announce = false
	})

	if vg := r.memory(uuid).entry.Volume.VG; due && vg != "" {
		r.notify(ctx, vg, syncRequest{UUID: uuid})
	}
}

// notify sends a request to the other live hosts of a VG and returns their errors.
func (r *Registry) notify(ctx context.Context, vg string, request syncRequest) map[string]error {
	const timeout = 30 * time.Second
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	request.VG = vg
	group := hosts.Group{Names: r.hosts.others(ctx, vg, retryPause)}
	_, missing := hosts.Ask(ctx, group, r.engine.Remote.Branching("notifies"), callSync, nil, request)
	return missing.ByHost()
}

// answerSync reads a record that another host has changed, and does what the request asks for before it answers.
func (r *Registry) answerSync(ctx context.Context, peer string, request syncRequest) (api.None, error) {
	if err := statesync.CheckUUID(request.UUID); err != nil {
		return api.None{}, err
	}
	if err := r.engine.Signals.AwaitReady(ctx); err != nil {
		return api.None{}, err
	}
	if !r.engine.Scope.IsManaged(request.VG) {
		return api.None{}, nil
	}

	ctx = view.New(ctx)
	listed, _ := r.engine.Catalog.CachedRecord(request.UUID)
	peerOverruled := listed.HasTag(model.TagOverruled + peer) // its edits count again once it has removed the tag
	if request.Scan || peerOverruled || r.memory(request.UUID).entry.Guest == nil {
		r.scanFor(ctx, recordOf(request.UUID), request.VG)
	} else {
		r.reread(ctx, request.UUID)
	}

	err := r.applySync(ctx, request)
	r.kicked.Set()
	return api.None{}, err
}

// applySync does what a request asks for, after the record has been read. A plain announcement is left to Run.
func (r *Registry) applySync(ctx context.Context, request syncRequest) error {
	uuid := request.UUID
	if !isListed(r.memory(uuid).entry) {
		if request.Withdraw {
			return r.withdraw(ctx, uuid, endingKept)
		}
		return nil
	}

	switch {
	case request.Pull:
		if r.liveness(uuid) == running.Gone { // the request is not for this host
			return nil
		}
		return r.inTurn(ctx, uuid, func() error { return r.storeRunning(ctx, uuid, true) })
	case request.Scan:
		r.applyNotices(ctx) // a deleted, renamed or unregistered guest may still have the name
		r.applyEndings(ctx)
		return r.report(uuid, r.reconcile(ctx, uuid))
	}
	return nil
}

// The calls between the registries of the hosts.
var (
	callChanges = api.PeerCall[changesQuery, hostChanges]{Path: "/v1/peer/registry/changes"}
	callSync    = api.PeerCall[syncRequest, api.None]{Path: "/v1/peer/registry/sync"}
	callHost    = api.PeerCall[api.None, api.RestartHost]{Path: "/v1/peer/registry/host"}
	callSaved   = api.PeerCall[savedQuery, savedAnswer]{Path: "/v1/peer/registry/saved"}
	callDiscard = api.PeerCall[savedQuery, api.None]{Path: "/v1/peer/registry/discard"}
	callReset   = api.PeerCall[resetQuery, api.None]{Path: "/v1/peer/registry/reset"}
	callEnding  = api.PeerCall[endingQuery, string]{Path: "/v1/peer/registry/ending"}
	callPurge   = api.PeerCall[purgeQuery, api.None]{Path: "/v1/peer/registry/purge"}
	callRename  = api.PeerCall[renameQuery, api.None]{Path: "/v1/peer/registry/rename"}
	callAbandon = api.PeerCall[abandonQuery, bool]{Path: "/v1/peer/registry/abandon"}
)

// PeerRoutes returns the requests that the registries of other hosts send.
func (r *Registry) PeerRoutes() []api.PeerRoute {
	routes := []api.PeerRoute{
		callChanges.Handle(r.answerChanges),
		callSync.Handle(r.answerSync),
		callHost.Handle(r.answerHost),
		callSaved.Handle(r.answerSaved),
		callDiscard.Handle(r.answerDiscard),
		callReset.Handle(r.answerReset),
		callEnding.Handle(r.answerEnding),
		callPurge.Handle(r.answerPurge),
		callRename.Handle(r.answerRename),
		callAbandon.Handle(r.answerAbandon),
		callStoreEnd.Handle(r.answerStoreEnd),
	}
	return append(routes, r.states.PeerRoutes()...)
}

// answerHost says why this host has no watchdog, if it has none.
func (r *Registry) answerHost(ctx context.Context, _ string, _ api.None) (api.RestartHost, error) {
	var answer api.RestartHost
	if err := r.Watchdog(ctx); err != nil {
		answer.NoWatchdog = err.Error()
	}
	return answer, nil
}

// Watchdogs asks the live hosts of a VG, including this one, for their watchdogs. The error of a host is nil if it has
// one, and of kind unsupported if it has none.
func (r *Registry) Watchdogs(ctx context.Context, vg string) map[string]error {
	group := hosts.Group{Self: r.engine.Host, Names: append(r.hosts.others(ctx, vg, 0), r.engine.Host)}
	answers, missing := hosts.Ask(ctx, group, r.engine.Remote, callHost, r.answerHost, api.None{})
	byHost := missing.ByHost()
	for _, answer := range answers {
		byHost[answer.Host] = nil
		if answer.Value.NoWatchdog != "" {
			byHost[answer.Host] = api.NewError(api.KindUnsupported, answer.Value.NoWatchdog)
		}
	}
	return byHost
}

// warnHosts adds a warning for each failed host to the context's command.
func warnHosts(ctx context.Context, failed map[string]error, consequence string) {
	for _, host := range slices.Sorted(maps.Keys(failed)) {
		api.Warn(ctx, api.WarnNotUpdated, host, "%s %s (%s)", host, consequence, executor.PeerMessage(failed[host]))
	}
}
