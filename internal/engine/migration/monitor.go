package migration

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/handoff"
	"virtlvm/internal/engine/health"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/journal"
	"virtlvm/internal/libvirt/gate"
	"virtlvm/internal/libvirt/running"
)

// Monitor detects failed migrations, stale source domains and split brain.
type Monitor struct {
	*env.Env
	Signals     *env.Signals
	Holds       *hold.Table
	Health      *health.Board
	Queues      *executor.Queues
	Executor    *executor.Executor
	Remote      *executor.Remote
	Fencing     *locking.Fencing
	Cluster     *locking.Cluster
	Contention  *locking.Contention
	History     *handoff.History
	Verifier    *activation.Verifier
	Protocols   *activation.Protocols
	Acquirer    *activation.Acquirer
	Destination *Destination
	Journal     env.Journal
	Guests      env.Guests
	Runs        running.Runs
	AbortJob    func(ctx context.Context, uuid string) error
	SetPaused   func(ctx context.Context, uuid string, paused bool) error
	Observer    *inventory.Observer
	Catalog     *inventory.Catalog
	LVM         env.LVM
	Gate        gate.Store
	Libvirt     Libvirt
	SetTags     func(ctx context.Context, v model.Volume, add, del []string) error
	// Restarts reports whether a guest is restarted automatically after a failure.
	Restarts func(uuid string) bool

	gateWaiting atomic.Bool  // the result of the last settleGate
	requests    atomic.Int64 // calls of Start that no finished round of checks has served
	watched     sync.Map     // the guests and grants of the migrations that are being followed
	background  sync.WaitGroup
}

// Start runs the checks that query other hosts, or repeats them once if they are already running. They run in the
// background without locks, so that an unreachable host delays no guest.
func (mo *Monitor) Start(ctx context.Context) {
	if mo.requests.Add(1) > 1 {
		return
	}
	mo.background.Go(func() {
		for n := mo.requests.Load(); n > 0; n = mo.requests.Add(-n) {
			if ctx.Err() == nil {
				mo.checkAll(mo.Branch(ctx, "asks others"))
			}
		}
	})
}

// Wait waits for the background checks.
func (mo *Monitor) Wait() { mo.background.Wait() }

func (mo *Monitor) checkAll(ctx context.Context) {
	incoming, shared, contested := map[string]bool{}, map[string]model.Hold{}, map[string]model.Hold{}
	for h := range mo.Holds.All() {
		switch {
		case h.Phase == model.PhaseIncoming && !h.Attempt.Seen:
			incoming[h.Owner] = true
		case h.Phase == model.PhaseIncoming:
			mo.watch(ctx, h, mo.followArrival)
		case h.Phase == model.PhaseLent:
			shared[h.Owner] = h
		case h.Phase == model.PhaseHeld && h.Mode == model.ModeEX:
			isStillShared := h.Claim == model.ModeSH || mo.Health.Volume(h.Volume).Conflict.State == model.HostLive
			if isStillShared {
				contested[h.Owner] = h
			}
		}
	}
	mo.Destination.pruneConfirmed(incoming)
	found := map[string]bool{}
	for uuid := range shared {
		found[topicStaleSource+uuid] = true
	}
	for uuid := range contested {
		found[topicStaleSource+uuid] = true
	}
	mo.Health.ClearExcept(topicStaleSource, found)
	var all sync.WaitGroup
	for uuid := range incoming {
		all.Go(func() { mo.Destination.checkIncoming(mo.Branch(ctx, "incoming "+uuid), uuid) })
	}
	for uuid, h := range shared {
		mo.watch(ctx, h, mo.followDeparture)
		all.Go(func() { mo.checkStaleSource(mo.Branch(ctx, "left over "+uuid), uuid, h) })
	}
	for uuid, h := range contested {
		all.Go(func() { mo.checkResumedSource(mo.Branch(ctx, "resumed "+uuid), h) })
	}
	all.Go(func() { mo.settleGate(mo.Branch(ctx, "gate")) })
	all.Go(func() { mo.checkSplitBrain(mo.Branch(ctx, "twice")) })
	for _, vg := range mo.Holds.VGs("") {
		all.Go(func() { mo.Protocols.For(vg).Negotiate(mo.Branch(ctx, "claims of "+vg), vg) })
	}
	all.Wait()
}

// refreshStatus corrects a status file that still shows a migration which has ended. libvirt does not repeat a write that has
// failed, as in a full /run, so the volumes would stay shared and a paused source would never be examined.
func (mo *Monitor) refreshStatus(ctx context.Context, h model.Hold) {
	if mo.Now().Sub(time.UnixMilli(h.Since)) < time.Minute { // most migrations have ended by then
		return
	}
	snap, err := mo.Guests.Observe()
	if err != nil || !handoff.Granted(h.Grant, snap.ByUUID[h.Owner].Job) { // the pass reports what is unreadable
		return
	}
	if err := mo.Libvirt.RefreshStatus(ctx, h.Owner); err != nil {
		mo.Log.Warn("cannot determine whether a migration is still in progress", "guest", h.Guest, "err", err)
	}
}

// failedPostCopy reports a post-copy migration that has broken off. libvirt keeps its job until somebody decides.
func (mo *Monitor) failedPostCopy(h model.Hold) *alarm.Problem {
	//nolint:errcheck // the engine reports what is unreadable
	if snap, _ := mo.Guests.Observe(); snap.ByUUID[h.Owner].Reason != "post-copy failed" {
		return nil
	}
	return alarm.PostCopyFailed.Raise(alarm.About{Guest: h.Guest, UUID: h.Owner, Peer: h.Grant.Peer})
}

// abortIfDestinationFailed aborts a migration to a dead host. libvirt would keep the volumes shared until TCP times out
// after about 15 minutes. It returns the problem to report.
func (mo *Monitor) abortIfDestinationFailed(ctx context.Context, h model.Hold) *alarm.Problem {
	if mo.Now().Sub(time.UnixMilli(h.Since)) < time.Minute || !mo.Cluster.Off(ctx, h.Grant.Peer) {
		return nil // sanlock takes longer to declare a host dead
	}
	if !mo.Fencing.Unreachable(ctx, h.Grant.Peer) {
		return nil // it left the lockspaces cleanly
	}
	g, stage, err := mo.outgoing(h.Owner)
	if err != nil || stage == SwitchedOver || !handoff.Granted(h.Grant, g.Job) {
		return nil
	}
	about := alarm.About{Guest: h.Guest, UUID: h.Owner, Peer: h.Grant.Peer, Detail: "the migration is being aborted"}
	if err := mo.abortRecorded(ctx, h, h.Grant.Peer+" has failed"); err != nil {
		about.Detail = fmt.Sprintf("libvirt could not abort the migration (%v)", err)
		abort := api.AdviseOn(mo.Host, "virsh domjobabort %s", h.Guest)
		about.Remedy = "run " + abort.String()
		about.Advised = []api.Remedy{abort}
	}
	return alarm.DestinationFailed.Raise(about)
}

// abortRecorded is AbortMigration with an entry in the journal.
func (mo *Monitor) abortRecorded(ctx context.Context, h model.Hold, cause string) error {
	id, err := mo.Executor.OpenRow(ctx, journal.Intent{
		Kind: "abort", Argv: []string{"virDomainAbortJob", h.Guest}, Cause: cause, BootID: mo.BootID,
	}, journal.HoldChange{})
	if err != nil {
		return err
	}
	defer mo.Executor.CloseRow(id)
	err = mo.AbortMigration(ctx, h.Owner)
	if jerr := mo.Journal.Finish(ctx, id, executor.AbortResult(err), journal.HoldChange{}); jerr != nil {
		mo.Log.Error("cannot record the result of a command", "command_id", id, "err", jerr)
	}
	mo.Log.Warn("requested the abort of a migration", "guest", h.Guest, "to", h.Grant.Peer, "cause", cause)
	return err
}

// SwitchingOver reports whether an outgoing migration has paused its guest, and the destination has not yet answered.
func (mo *Monitor) SwitchingOver() bool {
	lent := mo.Holds.Where(func(h model.Hold) bool { return h.Phase == model.PhaseLent })
	if len(lent) == 0 {
		return false
	}
	snap, err := mo.Guests.Observe()
	if err != nil { // the pass reports it
		return false
	}
	return slices.ContainsFunc(lent, func(h model.Hold) bool {
		g := snap.ByUUID[h.Owner]
		paused := g.State == "paused" && g.Reason == "migration"
		return paused && handoff.Granted(h.Grant, g.Job) && strings.HasPrefix(g.Job.Phase, "perform3")
	})
}
