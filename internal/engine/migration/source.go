package migration

import (
	"context"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/growth"
	"virtlvm/internal/engine/handoff"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/lifecycle"
	"virtlvm/internal/engine/message"
	"virtlvm/internal/libvirt/gate"
	"virtlvm/internal/libvirt/running"
)

// Source handles outgoing live migrations.
type Source struct {
	*env.Env
	Holds      *hold.Table
	Executor   *executor.Executor
	Observer   *inventory.Observer
	Catalog    *inventory.Catalog
	History    *handoff.History
	Protocols  *activation.Protocols
	Reconciler *activation.Reconciler
	Acquirer   *activation.Acquirer
	Tracker    *lifecycle.Tracker
	Adopter    *lifecycle.Adopter
	Preflight  *Preflight
	Monitor    *Monitor
	Extender   *growth.Extender
	Guests     env.Guests
	Gate       gate.Store
}

// The virDomainMigrateFlags for --suspend, for copying storage and for offline migration.
const (
	flagPaused     = 0x20
	flagsCopyDisks = 0x40 | 0x80
	flagOffline    = 0x400
)

// Share converts a running guest's locks to shared mode for its migration to peer. The status file must show the
// migration. Sharing ends with that job or with QEMU, and needs no further message.
func (src *Source) Share(ctx context.Context, peer string, req api.LendRequest) (api.LendAnswer, error) {
	return executor.PeerRequest(ctx, src.Executor, peer, "lend "+req.UUID, func(ctx context.Context) (api.LendAnswer, error) {
		src.History.Refresh(ctx)
		// Check first, so that the request cannot replace the record of another migration.
		if err := src.settlePrevious(ctx, req.UUID, peer); err != nil {
			return api.LendAnswer{}, err
		}
		s := src.History.Begin(model.SideSource, req.UUID, src.nameOf(req.UUID, req.Guest), peer, req.Attempt)
		defer src.History.EndRequest(s)
		src.History.AddStep(ctx, req.UUID, model.StepAsked, "by "+peer)
		answer, err := src.share(ctx, peer, req)
		switch {
		case err != nil:
			src.History.AddStep(ctx, req.UUID, model.StepRefused, err.Error())
		case !answer.Migrating:
			src.History.AddStep(ctx, req.UUID, model.StepNothingLent, "no live migration of the guest is in progress on this host")
		default:
			src.History.AddStep(ctx, req.UUID, model.StepLent, volumeNames(answer.Volumes))
		}
		return answer, err
	})
}

// settlePrevious resolves an earlier outgoing migration. It fails if that is still running to another host or may have
// left a stale source domain.
func (src *Source) settlePrevious(ctx context.Context, uuid, peer string) error {
	src.Tracker.Sync(ctx, uuid) // it may just have ended
	if err := src.Monitor.restoreGrant(ctx, uuid); err != nil {
		return err
	}
	for _, h := range src.Holds.HoldsBy(uuid) {
		if h.Phase != model.PhaseLent {
			continue
		}
		suspect, err := src.Monitor.mayBeStale(h)
		if err != nil {
			return err
		}
		if suspect {
			src.Monitor.checkStaleSource(ctx, uuid, h)
			if src.Holds.Unchanged(h) || len(src.Monitor.staleHolds(uuid)) > 0 {
				return api.Errorf(api.KindHeld, "guest %s was left paused on %s by its migration to %s; run 'virtlvm status' on the source host for instructions", message.Quote(h.Guest), src.Host, h.Grant.Peer)
			}
			return nil // all holds of a guest have the same grant
		}
		if h.Grant.Peer != peer {
			return activation.AlreadyMigrating(h)
		}
	}
	return nil
}

// share makes all checks, converts the locks and closes the gate. If it fails after the conversion, the end of the job undoes that.
func (src *Source) share(ctx context.Context, peer string, req api.LendRequest) (api.LendAnswer, error) {
	s, err := src.Tracker.Snapshot()
	if err != nil {
		return api.LendAnswer{}, err
	}
	g, err := src.migratingOut(ctx, req)
	if err != nil || g == nil {
		return api.LendAnswer{}, err
	}
	for _, h := range src.Holds.HoldsBy(req.UUID) {
		if why := src.Preflight.unmanaged(h); why != "" {
			return api.LendAnswer{}, api.NewError(api.KindUnsupported, why)
		}
	}
	if err := src.admitTPM(*g); err != nil {
		return api.LendAnswer{}, err
	}
	ignoreFlushes, err := src.admitCacheModes(*g)
	if err != nil {
		return api.LendAnswer{}, err
	}
	// Hot-plugged disks may lack holds, and the volumes of a recent arrival may still be shared.
	timeout := settleTimeout
	if req.Patience > 0 {
		timeout = min(timeout, req.Patience)
	}
	seen, err := src.awaitShareable(ctx, s, *g, timeout)
	if err != nil {
		return api.LendAnswer{}, err
	}
	if err := src.Preflight.Layers.CheckRecorded(req.UUID); err != nil { // it needs the tags, which have been read by now
		return api.LendAnswer{}, err
	}
	prefix, err := src.admitCopy(ctx, *g, req)
	if err != nil {
		return api.LendAnswer{}, err
	}

	grant := handoff.NewGrant(g.Job, peer)
	grant.ID = prefix + grant.ID
	if err := src.Acquirer.ShareGuest(context.WithoutCancel(ctx), req.UUID, grant, seen); err != nil {
		return api.LendAnswer{}, err
	}
	if err := src.Extender.AwaitExtensions(ctx, req.UUID); err != nil {
		return api.LendAnswer{}, err
	}
	if err := src.closeGate(ctx, req, grant); err != nil {
		return api.LendAnswer{}, err
	}
	src.Log.Info("converted volumes to shared mode for a live migration", "guest", g.Name, "to", peer, "grant", grant.ID)
	return api.LendAnswer{Migrating: true, Grant: grant.ID, Volumes: src.sharedVolumes(req.UUID), IgnoreFlushes: ignoreFlushes}, nil
}

// migratingOut returns the guest if it is migrating live from this host, or else nil.
func (src *Source) migratingOut(ctx context.Context, req api.LendRequest) (*running.Guest, error) {
	for {
		snap, err := src.Guests.Observe()
		if err != nil {
			return nil, api.Errorf(api.KindUnknown, "cannot determine whether guest %s is migrating: %v", message.Quote(req.Guest), err)
		}
		g, listed := snap.ByUUID[req.UUID]
		switch snap.Liveness(req.UUID, "") {
		case running.Gone:
			return nil, nil //nolint:nilnil // no migration is an answer, not an error
		case running.Unknown:
			return nil, api.Errorf(api.KindUnknown, "cannot determine whether guest %s is migrating: its status file cannot be parsed", message.Quote(req.Guest))
		case running.Alive:
		}
		isMigratingLive := g.Job.Async == running.JobOut && g.Job.Flags&flagOffline == 0 && !handoff.Cancelled(g.Job)
		if !listed || !isMigratingLive {
			return nil, nil //nolint:nilnil // as above
		}
		if g.Job.Phase != "" {
			return &g, nil
		}
		// libvirt writes the flags a moment after the job.
		if err := src.Sleep(ctx, 100*time.Millisecond); err != nil {
			return nil, err
		}
	}
}

// awaitShareable waits until all volumes of a guest are held in their wanted mode, verifies that they can be shared,
// and returns the observation.
func (src *Source) awaitShareable(ctx context.Context, s lifecycle.Snapshot, g running.Guest, timeout time.Duration) (*inventory.Observation, error) {
	for end := src.Now().Add(timeout); ; {
		if err := src.Adopter.AdoptNow(ctx, s, g); err != nil {
			return nil, api.Errorf(executor.KindOf(err), "%v", err)
		}
		src.Tracker.Sync(ctx, g.UUID)
		seen, waiting, err := src.pendingVolume(ctx, g.UUID)
		if err == nil && waiting != "" {
			src.Reconciler.ReconcileOwner(ctx, g.UUID)
			for _, vg := range src.Holds.VGs("") {
				src.Protocols.For(vg).Negotiate(ctx, vg)
			}
			seen, waiting, err = src.pendingVolume(ctx, g.UUID)
		}
		if err != nil {
			return nil, err
		}
		if waiting == "" {
			return seen, src.Preflight.Shareable(ctx, g.UUID)
		}
		if !src.Retry(ctx, end, time.Second) {
			return nil, api.Errorf(api.KindLocking, "%s of guest %s is not yet held exclusively on %s; try again in a moment, or run 'virtlvm status' on that host", waiting, message.Quote(g.Name), src.Host)
		}
	}
}

// pendingVolume names a volume, if any, that is not ready to be shared. An error means that waiting would not help.
func (src *Source) pendingVolume(ctx context.Context, uuid string) (*inventory.Observation, string, error) {
	if err := src.Holds.Pinned(uuid); err != nil {
		return nil, "", err
	}
	now, err := src.Observer.Observe(ctx)
	if err != nil {
		return nil, "", err
	}
	for _, h := range src.Holds.HoldsBy(uuid) {
		if h.Phase == model.PhaseIncoming || h.Phase != model.PhaseEnding && !now.OfHold(h).Is(h.Wanted()) {
			vg := h.VG()
			return &now, h.Name, now.UsableOn(src.Host, vg)
		}
	}
	return &now, "", nil
}

func (src *Source) sharedVolumes(uuid string) []api.LentVolume {
	var all []api.LentVolume
	for _, h := range src.Holds.HoldsBy(uuid) {
		if h.Phase != model.PhaseEnding {
			all = append(all, api.LentVolume{VGUUID: h.Volume.VG, LVUUID: h.Volume.LV, Name: h.Name, Role: string(h.Role)})
		}
	}
	return all
}

func volumeNames(vols []api.LentVolume) string {
	names := make([]string, 0, len(vols))
	for _, v := range vols {
		names = append(names, v.Name)
	}
	return strings.Join(names, " ")
}

// nameOf returns the local name of a guest, if it is known.
func (src *Source) nameOf(uuid, otherwise string) string {
	for _, h := range src.Holds.HoldsBy(uuid) {
		return h.Guest
	}
	return otherwise
}

// GrantGood reports to the destination whether the migration of a grant is still in progress.
func (src *Source) GrantGood(ctx context.Context, peer string, q api.GrantQuery) (api.GrantAnswer, error) {
	return executor.PeerRequest(ctx, src.Executor, peer, "grant "+q.UUID, func(ctx context.Context) (api.GrantAnswer, error) {
		return src.grantGood(ctx, peer, q)
	})
}

func (src *Source) grantGood(ctx context.Context, peer string, q api.GrantQuery) (api.GrantAnswer, error) {
	grant, ours := model.Grant{ID: q.Grant, Peer: peer}, false
	for _, h := range src.Holds.HoldsBy(q.UUID) {
		ours = ours || h.Phase == model.PhaseLent && h.Grant == grant
	}
	if !ours {
		return api.GrantAnswer{Reason: src.Host + " did not issue the grant or has revoked it"}, nil
	}
	g, err := src.migratingOut(ctx, api.LendRequest{UUID: q.UUID, Guest: q.UUID})
	if err != nil {
		return api.GrantAnswer{}, err
	}
	if g == nil || !handoff.Granted(grant, g.Job) {
		return api.GrantAnswer{Reason: "the migration has ended on " + src.Host}, nil
	}
	if q.Prepare {
		src.History.AddStep(ctx, q.UUID, model.StepConfirmed, "")
	}
	return api.GrantAnswer{Good: true}, nil
}
