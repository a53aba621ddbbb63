package guestsync

import (
	"context"
	"maps"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/libvirt/running"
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
	r.withGuest(uuid, func(g *guestMemory) { due, g.announce = g.announce, false })
	if vg := r.memory(uuid).entry.Volume.VG; due && vg != "" {
		r.notify(ctx, vg, syncRequest{UUID: uuid})
	}
}

// notify sends a request to the other live hosts and returns their errors.
func (r *Registry) notify(ctx context.Context, vg string, q syncRequest) map[string]error {
	const timeout = 30 * time.Second
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	q.VG = vg
	hosts, failed := r.hosts.others(ctx, vg, retryPause), map[string]error{}
	for i, err := range env.Map(hosts, func(host string) error {
		return callSync.Send(r.engine.Branch(ctx, "notifies "+host), r.engine.Remote, host, q)
	}) {
		if err != nil {
			failed[hosts[i]] = err
		}
	}
	return failed
}

// answerSync answers callSync when the guest is up to date here.
func (r *Registry) answerSync(ctx context.Context, peer string, q syncRequest) (none struct{}, err error) {
	if err := checkUUID(q.UUID); err != nil {
		return none, err
	}
	if err := r.engine.Signals.AwaitReady(ctx); err != nil || !r.engine.Scope.IsManaged(q.VG) {
		return none, err
	}
	listed, _ := r.engine.Catalog.CachedRecord(q.UUID)
	overruled := listed.HasTag(model.TagOverruled + peer) // its edits count again once it has removed the tag
	if q.Scan || overruled || r.memory(q.UUID).entry.Guest == nil {
		r.Scan(ctx, q.VG)
	} else {
		r.reread(ctx, q.UUID)
	}
	switch {
	case r.memory(q.UUID).entry.Volume.VG == "":
		if q.Withdraw {
			err = r.withdraw(ctx, q.UUID, endingKept)
		}
	case q.Pull && r.liveness(q.UUID) == running.Gone: // not for this host
	case q.Pull:
		err = r.inTurn(ctx, q.UUID, func() error { return r.storeRunning(ctx, q.UUID, true) })
	case q.Scan:
		r.followNotices(ctx) // a deleted, renamed or unregistered guest may still have the name
		r.followEndings(ctx)
		err = r.report(q.UUID, r.reconcile(ctx, q.UUID))
	}
	r.kicked.Set()
	return none, err
}

// The calls between the registries of the hosts.
var (
	callChanges = api.PeerCall[changesQuery, hostChanges]{Path: "/v1/peer/registry/changes", Feature: api.FeatureRegistry}
	callSync    = api.PeerCall[syncRequest, api.None]{Path: "/v1/peer/registry/sync", Feature: api.FeatureRegistry}
	callHost    = api.PeerCall[api.None, api.RestartHost]{Path: "/v1/peer/registry/host", Feature: api.FeatureRegistry}
	callSaved   = api.PeerCall[savedQuery, savedAnswer]{Path: "/v1/peer/registry/saved", Feature: api.FeatureLifecycle}
	callDiscard = api.PeerCall[savedQuery, api.None]{Path: "/v1/peer/registry/discard", Feature: api.FeatureLifecycle}
	callReset   = api.PeerCall[resetQuery, api.None]{Path: "/v1/peer/registry/reset", Feature: api.FeatureLifecycle}
	callEnding  = api.PeerCall[endingQuery, string]{Path: "/v1/peer/registry/ending", Feature: api.FeatureLifecycle}
	callPurge   = api.PeerCall[purgeQuery, api.None]{Path: "/v1/peer/registry/purge", Feature: api.FeatureLifecycle}
	callRename  = api.PeerCall[renameQuery, api.None]{Path: "/v1/peer/registry/rename", Feature: api.FeatureLifecycle}
	callAbandon = api.PeerCall[abandonQuery, bool]{Path: "/v1/peer/registry/abandon", Feature: api.FeatureLifecycle}
)

// PeerRoutes returns the requests that the registries of other hosts send.
func (r *Registry) PeerRoutes() []api.PeerRoute {
	return []api.PeerRoute{
		callChanges.Handle(r.answerChanges),
		callSync.Handle(r.answerSync),
		callHost.Handle(r.answerHost),
		callSaved.Handle(r.answerSaved),
		callDiscard.Handle(r.answerDiscard),
		callTPM.Handle(r.answerTPM),
		callReset.Handle(r.answerReset),
		callEnding.Handle(r.answerEnding),
		callPurge.Handle(r.answerPurge),
		callRename.Handle(r.answerRename),
		callAbandon.Handle(r.answerAbandon),
	}
}

func (r *Registry) answerHost(ctx context.Context, _ string, _ struct{}) (h api.RestartHost, _ error) {
	if err := r.Watchdog(ctx); err != nil {
		h.NoWatchdog = err.Error()
	}
	return h, nil
}

// Watchdogs asks the live hosts of a VG, including this one, for their watchdogs. The error of a host is nil if it has
// one, of kind unsupported if it has none, and of kind not found if its release predates registration.
func (r *Registry) Watchdogs(ctx context.Context, vg string) map[string]error {
	hosts, all := append(r.hosts.others(ctx, vg, 0), r.engine.Host), map[string]error{}
	for i, err := range env.Map(hosts, func(host string) (err error) {
		var h api.RestartHost
		if host == r.engine.Host {
			h, err = r.answerHost(ctx, host, struct{}{})
		} else {
			h, err = callHost.Do(ctx, r.engine.Remote, host, api.None{})
		}
		if h.NoWatchdog != "" {
			return api.NewError(api.KindUnsupported, h.NoWatchdog)
		}
		return err
	}) {
		all[hosts[i]] = err
	}
	return all
}

func warnHosts(ctx context.Context, failed map[string]error, consequence string) {
	for _, host := range slices.Sorted(maps.Keys(failed)) {
		api.Warn(ctx, api.WarnNotUpdated, host, "%s %s (%s)", host, consequence, executor.PeerMessage(failed[host]))
	}
}
