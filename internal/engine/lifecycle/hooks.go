// Package lifecycle derives holds from the life cycle of guests: hook calls, status files and block jobs.
package lifecycle

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/handoff"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/message"
	"virtlvm/internal/engine/pool"
	"virtlvm/internal/journal"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
)

// Hooks decides the calls of the libvirt hook.
type Hooks struct {
	*env.Env
	Signals    *env.Signals
	Holds      *hold.Table
	Observer   *inventory.Observer
	Resolver   *inventory.Resolver
	History    *handoff.History
	Reconciler *activation.Reconciler
	Acquirer   *activation.Acquirer
	Publisher  *pool.Publisher
	Tracker    *Tracker
	Adopter    *Adopter
	Migrations Migrations
	Journal    env.Journal
	Guests     env.Guests
	Disks      *domain.Walker
	Saved      func(guest string) (bool, error)
	Runs       running.Runs
	Registry   Registry // optional
	Memory     Memory   // optional
	// Ending corrects libvirt's reason for the end of a guest, and describes the end if it is a failure. It is optional.
	Ending func(uuid string, release api.HookCall) (corrected, failure string)
}

// Registry keeps the records of registered guests in step with their runs.
type Registry interface {
	// Preparing decides the start of any guest, registered or not, before its top images are locked.
	Preparing(ctx context.Context, d *domain.Domain, images []inventory.Image) error
	// Contended follows a start that has found a volume locked. It reports whether the holder has given way.
	Contended(ctx context.Context, guest string) bool
	// Starting decides a start or an incoming migration once the volumes are held.
	Starting(ctx context.Context, d *domain.Domain) error
	Started(ctx context.Context, uuid string)
	// Migrating can refuse the migrate hook of any guest, after the volumes of a live migration have been reserved.
	Migrating(ctx context.Context, d *domain.Domain) error
	// Releasing receives the release hook of any guest, after which libvirt deletes the state of a transient one.
	Releasing(call api.HookCall)
	// Ended is called with libvirt's reason before the volumes are released. If late, they may be released already.
	Ended(ctx context.Context, uuid, reason string, late bool)
}

// Hook decides one call of the libvirt hook. If ctx ends first, the verdict cannot reach libvirt and the start is
// rolled back.
func (hk *Hooks) Hook(ctx context.Context, call api.HookCall) api.HookVerdict {
	if call.Op == api.OpImage {
		return hk.imageCall(ctx, call)
	}
	if call.Op == api.OpArrive {
		return hk.Migrations.Announce(ctx, call)
	}
	judged := api.Verdicting(call.Op) && !call.Bypassed && !call.Spooled
	d, parseErr := parseCall(&call, judged)
	id, journalErr := hk.Journal.AddHookCall(ctx, call)
	c := &executor.Cause{Text: fmt.Sprintf("hook %s %s", call.Op, message.Quote(call.Guest)), HookCall: id, Record: id != 0}
	work := executor.WithCause(ctx, c)
	if !judged {
		hk.handleEvent(work, call)
		v := journal.HookVerdict{Verdict: journal.VerdictNoted}
		if call.Bypassed {
			v.Verdict = journal.VerdictBypassed
			hk.Log.Warn("BREAK GLASS: guest allowed without protection", "guest", call.Guest, "op", call.Op)
		}
		hk.finishCall(ctx, id, v, c, journal.HoldChange{})
		return api.HookVerdict{Allow: true}
	}
	err := parseErr
	if err == nil && journalErr != nil && hk.Resolver.UsesManaged(work, d) {
		err = journalErr
	}
	xml, answered, err := hk.verdict(work, call, d, err)
	v := journal.HookVerdict{Verdict: journal.VerdictAllowed}
	answer := api.HookVerdict{Allow: true, XML: xml}
	if err != nil {
		answer = api.HookVerdict{Message: refusal(call.Op, call.Guest, err)}
		v = journal.HookVerdict{Verdict: journal.VerdictRefused, Message: answer.Message}
		hk.Log.Warn("refused", "op", call.Op, "guest", call.Guest, "reason", answer.Message, "hook_call", id)
	}
	if err == nil && ctx.Err() != nil {
		hk.Tracker.Abandon(context.WithoutCancel(work), d.UUID)
		answered = journal.HoldChange{} // Abandon has written newer holds
		v = journal.HookVerdict{Verdict: journal.VerdictGone, Message: "the hook exited before the verdict; its changes were rolled back"}
	}
	hk.finishCall(ctx, id, v, c, answered)
	if call.Op == "started" {
		hk.Signals.Kick() // QEMU can be observed now
	}
	return answer
}

// parseCall sets the call's UUID, and parses the domain if the call needs a verdict.
func parseCall(call *api.HookCall, judged bool) (*domain.Domain, error) {
	if !judged {
		if uuid, err := domain.UUID(call.XML); err == nil {
			call.UUID = uuid
		}
		return nil, nil //nolint:nilnil // an event needs no domain
	}
	if len(call.XML) == 0 && call.UUID != "" {
		return nil, api.NewError(api.KindBadRequest, "the domain XML is empty")
	}
	d, err := domain.Parse(call.XML)
	if err != nil {
		return nil, api.NewError(api.KindBadRequest, err.Error())
	}
	call.UUID = d.UUID
	return d, nil
}

func (hk *Hooks) finishCall(ctx context.Context, id int64, v journal.HookVerdict, c *executor.Cause, holds journal.HoldChange) {
	if id == 0 {
		hk.Holds.Persist(context.WithoutCancel(ctx), holds)
		return
	}
	holds.Steps = append(holds.Steps, c.TakeSteps()...)
	err := hk.Holds.WriteWith(holds, func(holds journal.HoldChange) error {
		return hk.Journal.FinishHookCall(context.WithoutCancel(ctx), id, v, c.TakeQueries(), holds)
	})
	if err != nil {
		hk.Holds.MarkDirty()
		hk.Log.Error("cannot record the end of a hook call", "hook_call", id, "err", err)
	}
}

// verdict serializes the decisions for a guest.
func (hk *Hooks) verdict(ctx context.Context, call api.HookCall, d *domain.Domain, refused error) (xml []byte, answered journal.HoldChange, err error) {
	if refused != nil {
		hk.Tracker.update(call.UUID, func(r *guestRecord) { r.refused = true })
		return nil, answered, refused
	}
	unlock, err := hk.Tracker.lockStart(ctx, d.UUID)
	if err != nil {
		return nil, answered, err
	}
	defer unlock()
	hk.Tracker.recordCall(d.UUID)
	hk.Tracker.beginDecision(d.UUID)
	defer func() { answered = hk.Tracker.endDecision(d.UUID, err == nil) }()
	xml, err = hk.decide(ctx, call, d)
	if err == nil {
		err = hk.decideMemory(ctx, call, d)
	}
	if err == nil && call.Op == "migrate" && hk.Registry != nil {
		err = hk.Registry.Migrating(ctx, d)
	}
	if err == nil && call.Op == "prepare" {
		if err = hk.Publisher.Publish(ctx, d.UUID, d); err == nil && hk.Registry != nil {
			err = hk.Registry.Starting(ctx, d)
		}
		if err != nil {
			hk.Tracker.Abandon(context.WithoutCancel(ctx), d.UUID)
		}
	}
	if err == nil && call.Op == "started" {
		hk.openRun(d.UUID)
	}
	if err == nil && call.Op == "started" && hk.Registry != nil {
		hk.Registry.Started(ctx, d.UUID)
	}
	return xml, answered, err
}

// mustBeGone refuses to start a guest that may already have a QEMU here. libvirt loses track of a QEMU that it cannot
// kill.
func (hk *Hooks) mustBeGone(d *domain.Domain) error {
	snap, err := hk.Guests.Observe()
	if err != nil {
		return api.Errorf(api.KindUnknown, "cannot determine whether the guest is already running on this host: %v", err)
	}
	switch snap.Liveness(d.UUID, d.Name) {
	case running.Gone:
		return nil
	case running.Alive:
		return api.Errorf(api.KindHeld, "the guest already has a QEMU process on this host (pid %d); that process must exit first", snap.ByUUID[d.UUID].PID)
	case running.Unknown:
	}
	return api.NewError(api.KindUnknown, "cannot determine whether the guest already has a QEMU process on this host; check its status file in /run/libvirt/qemu and its process")
}

// decide returns the verdict on a call. A non-empty xml replaces the domain definition.
func (hk *Hooks) decide(ctx context.Context, call api.HookCall, d *domain.Domain) (xml []byte, err error) {
	if err := hk.Signals.AwaitReady(ctx); err != nil {
		return nil, err
	}
	t := activation.Request{Owner: d.UUID, Guest: call.Guest, Attempt: model.Attempt{LibvirtdPID: call.Stamp.LibvirtdPID, LibvirtdStart: call.Stamp.LibvirtdStart}}
	switch call.Op {
	case "migrate":
		return hk.Migrations.Incoming(ctx, t, call, d)
	case "restore":
		return nil, nil // the prepare hook follows
	case "prepare":
		hk.Tracker.setUnmanaged(d.UUID, nil)
		if err := hk.mustBeGone(d); err != nil {
			return nil, err
		}
		if err := hk.Tracker.Layers.Starting(ctx, d.UUID); err != nil {
			return nil, err
		}
		isMigration, err := hk.Migrations.Prepare(ctx, t, call)
		if isMigration || err != nil {
			return nil, err
		}
		if hk.Registry != nil {
			t.Check = func(ctx context.Context, images []inventory.Image) error {
				return hk.Registry.Preparing(ctx, d, images)
			}
		}
		if hk.Saved != nil {
			if t.Saved, err = hk.Saved(call.Guest); err != nil {
				return nil, api.NewError(api.KindUnknown, err.Error())
			}
		}
	case "started":
		if err := hk.Migrations.Started(ctx, t); err != nil {
			return nil, err
		}
		if err := hk.Migrations.Promise(ctx, d); err != nil {
			return nil, err
		}
		fallthrough
	default:
		if hk.holdsAll(ctx, d) {
			return nil, nil
		}
	}
	placed, err := hk.Acquirer.AcquireDomain(ctx, t, hk.Resolver.Walks(d))
	if api.KindOf(err) == api.KindHeld && t.Check != nil && hk.Registry.Contended(ctx, d.Name) {
		placed, err = hk.Acquirer.AcquireDomain(ctx, t, hk.Resolver.Walks(d))
	}
	if err == nil && call.Op == "prepare" {
		placed, err = hk.checkLinks(ctx, t, d, placed)
	}
	hk.Tracker.setUnmanaged(d.UUID, placed)
	if err == nil && call.Op == "prepare" {
		err = hk.Migrations.Starting(d.UUID)
	}
	return nil, err
}

// holdsAll reports whether all volumes of a domain are already held in their wanted mode, as they are after the prepare
// hook.
func (hk *Hooks) holdsAll(ctx context.Context, d *domain.Domain) bool {
	held, all := hk.heldFor(d)
	if !all || len(held) == 0 {
		return all
	}
	now, err := hk.Observer.Observe(ctx)
	if err != nil {
		return false
	}
	for _, h := range held {
		if !now.OfHold(h).Is(h.Wanted()) {
			return false
		}
	}
	return true
}

// heldFor returns a guest's holds on the volumes of its domain, and whether they cover every managed one.
func (hk *Hooks) heldFor(d *domain.Domain) (held []model.Hold, all bool) {
	byName := map[string]model.Hold{}
	for _, h := range hk.Holds.HoldsBy(d.UUID) {
		if h.Phase != model.PhaseEnding {
			byName[h.Name] = h
		}
	}
	passed := hk.Tracker.guest(d.UUID).unmanaged
	for _, disk := range d.Disks {
		for _, im := range disk.Images() {
			ref, isLV, err := hk.Disks.Resolver.Resolve(im.Source)
			if err != nil {
				return nil, false
			}
			name := ref.VG + "/" + ref.LV
			if !isLV || slices.Contains(passed, name) {
				continue
			}
			h, ok := byName[name]
			if !ok || !h.Mode.Covers(im.Role.Mode()) {
				return nil, false
			}
			held = append(held, h)
		}
	}
	return held, true
}

// Migrations decides the hook calls of an incoming live migration.
type Migrations interface {
	Incoming(context.Context, activation.Request, api.HookCall, *domain.Domain) (xml []byte, err error)
	Prepare(context.Context, activation.Request, api.HookCall) (isMigration bool, err error)
	Starting(uuid string) error
	Started(context.Context, activation.Request) error
	Promise(context.Context, *domain.Domain) error
	Announce(context.Context, api.HookCall) api.HookVerdict
}

// handleEvent handles a call that must never fail. The call is only a hint to observe.
func (hk *Hooks) handleEvent(ctx context.Context, call api.HookCall) {
	uuid := call.UUID
	if uuid == "" {
		uuid = hk.uuidOf(call.Guest)
	}
	sameBoot := call.Stamp.BootID == hk.BootID
	hk.Tracker.recordCall(uuid)
	if sameBoot && call.Op == "stopped" {
		hk.noteLastDisks(uuid, call)
	}
	hk.markEnd(uuid, call)
	if call.Op == "release" && uuid != "" {
		if hk.Memory != nil {
			hk.Memory.Ended(ctx, uuid, call)
		}
		if reason := hk.closeRun(uuid, call); hk.Registry != nil {
			hk.Registry.Releasing(call)
			hk.Registry.Ended(context.WithoutCancel(ctx), uuid, reason, call.Spooled)
		}
	}
	switch {
	case uuid == "" || !sameBoot:
	case call.Op == "stopped" && !call.Spooled:
		// libvirt still restores ownership of the disks before it calls `release`.
		hk.Tracker.update(uuid, func(r *guestRecord) { r.stoppedAt = hk.Now() })
		return
	case call.Op == "release" && !call.Spooled:
		hk.releaseVolumes(ctx, uuid, call)
		return
	case call.Op == "release" || call.Op == "stopped":
		hk.noteReleased(uuid, call)
	}
	hk.Signals.Kick()
}

// releaseVolumes frees the volumes of a stopped guest before virsh returns. It continues even if the hook exits.
func (hk *Hooks) releaseVolumes(ctx context.Context, uuid string, call api.HookCall) {
	ctx, done := context.WithTimeout(context.WithoutCancel(ctx), 2*StartGrace)
	defer done()

	// These steps need the volumes. Until noteReleased, a pass takes the guest for stopping and leaves them active.
	_ = hk.Tracker.Layers.Flush(ctx, uuid) // reported, and retried by the next pass
	hk.Adopter.Links.Stopped(ctx, uuid)

	hk.noteReleased(uuid, call)
	hk.Tracker.Sync(ctx, uuid)
	if len(hk.Holds.VGs(uuid)) > 1 {
		hk.Signals.Kick() // if one VG is slow, the workers release the others
	}
	// An orphaned command could still activate a volume until the engine is ready.
	if hk.Signals.AwaitReady(ctx) == nil {
		hk.Reconciler.ReconcileOwner(ctx, uuid)
	}
	if hk.History.InProgress(uuid) {
		hk.Signals.Kick()
	}
}

// noteReleased records the evidence on which Tracker ends the holds of a guest.
func (hk *Hooks) noteReleased(uuid string, call api.HookCall) {
	hk.Tracker.update(uuid, func(r *guestRecord) {
		r.releasedAt = max(r.releasedAt, call.Stamp.UptimeMillis)
		r.stoppedAt = time.Time{}
		r.unmanaged = nil
	})
}

// noteLastDisks catches a snapshot or pivot that no pass has seen before the guest stopped.
func (hk *Hooks) noteLastDisks(uuid string, call api.HookCall) {
	live, err := domain.Parse(call.XML)
	switch {
	case err != nil: // a spooled call has no XML
		hk.Tracker.Layers.Ending(uuid, nil)
	case !hk.Tracker.guest(uuid).refused: // libvirt also calls the hook after a refusal, with disks that never ran
		hk.Tracker.Layers.Ending(uuid, live)
	}
}

// uuidOf finds a guest's UUID in its holds, for an event without readable XML.
func (hk *Hooks) uuidOf(guest string) string {
	for h := range hk.Holds.All() {
		if h.Guest == guest && model.IsGuest(h.Owner) {
			return h.Owner
		}
	}
	return ""
}

// refusal formats the message that libvirt shows.
func refusal(op, guest string, err error) string {
	verb := map[string]string{"migrate": "migrate", "restore": "restore", "attach": "attach"}[op]
	verb = cmp.Or(verb, "start")
	return fmt.Sprintf("cannot %s %s: %s", verb, message.Quote(guest), api.OneLine(err.Error()))
}

// ReplaySpool handles an event that the hook has spooled. At startup, call it after loading and before serving the
// socket, so that old events precede new ones.
func (hk *Hooks) ReplaySpool(ctx context.Context, call api.HookCall) {
	call.Spooled = true
	hk.Hook(ctx, call)
}
