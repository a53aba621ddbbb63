// Package lifecycle derives holds from the life cycle of guests: hook calls, status files and block jobs.
//
// Hooks.Hook receives every call of libvirt's hook. start.go decides a start, migrate.go an incoming migration, and stop.go
// follows the end of a guest.
package lifecycle

import (
	"context"
	"fmt"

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
	Registry   Registry
	Memory     Memory
	Bitmaps    Bitmaps
	Ending     EndingFunc
	Witness    Witness
	MakeRoom   func(context.Context) // see engine.Deps
	// CheckSource is described in engine.Deps.
	CheckSource func(context.Context, model.Volume) error
}

// Hook answers one call of the libvirt hook or of the gate. If ctx ends first, the verdict cannot reach libvirt and the start
// is rolled back.
func (hk *Hooks) Hook(ctx context.Context, call api.HookCall) api.HookVerdict {
	awaitsVerdict := api.Verdicting(call.Op) && !call.Bypassed && !call.Spooled
	switch {
	case call.Op == api.OpImage:
		return hk.imageCall(ctx, call)
	case call.Op == api.OpArrive:
		return hk.Migrations.Announce(ctx, call)
	case awaitsVerdict:
		return hk.judge(ctx, call)
	}
	hk.note(ctx, call)
	return api.HookVerdict{Allow: true}
}

// judge journals and answers a call that may be refused.
func (hk *Hooks) judge(ctx context.Context, call api.HookCall) api.HookVerdict {
	d, err := parseCall(call)
	if err == nil {
		call.UUID = d.UUID
	}
	cause, journalErr := hk.beginCall(ctx, call)
	work := executor.WithCause(ctx, cause)
	if err == nil && journalErr != nil && hk.Resolver.UsesManaged(work, d) { // other guests need no journal
		err = journalErr
	}
	if err != nil {
		hk.Tracker.update(call.UUID, func(r *guestRecord) { r.refused = true })
		return hk.refuse(ctx, call, cause, journal.HoldChange{}, err)
	}

	xml, holds, err := hk.decideInTurn(work, call, d)
	if err != nil {
		return hk.refuse(ctx, call, cause, holds, err)
	}

	verdict := journal.HookVerdict{Verdict: journal.VerdictAllowed}
	if hookHasExited := ctx.Err() != nil; hookHasExited {
		hk.Tracker.Abandon(context.WithoutCancel(work), d.UUID)
		holds = journal.HoldChange{} // Abandon has written newer holds
		verdict.Verdict = journal.VerdictGone
		verdict.Message = "the hook exited before the verdict; its changes were rolled back"
	}
	hk.finishCall(ctx, call, verdict, cause, holds)
	return api.HookVerdict{Allow: true, XML: xml}
}

// decideInTurn decides one call for a guest at a time, and keeps passes from ending its holds meanwhile. The caller journals
// the returned change of the holds with the verdict.
func (hk *Hooks) decideInTurn(ctx context.Context, call api.HookCall, d *domain.Domain) (xml []byte, holds journal.HoldChange, err error) {
	unlock, err := hk.Tracker.lockStart(ctx, d.UUID)
	if err != nil {
		return nil, holds, err
	}
	defer unlock()

	hk.Tracker.recordCall(d.UUID)
	hk.Tracker.beginDecision(d.UUID)
	defer func() { holds = hk.Tracker.endDecision(d.UUID, err == nil) }()
	xml, err = hk.decide(ctx, call, d)
	return xml, holds, err
}

// decide returns the refusal of a call, if any. A non-empty xml replaces the domain definition.
func (hk *Hooks) decide(ctx context.Context, call api.HookCall, d *domain.Domain) (xml []byte, _ error) {
	if err := hk.Signals.AwaitReady(ctx); err != nil {
		return nil, err
	}
	switch call.Op {
	case api.OpMigrate:
		hk.Bitmaps.Arriving(d.UUID)
		return hk.migrate(ctx, call, d)
	case api.OpRestore: // the prepare hook follows
		if err := hk.Memory.Restoring(ctx, call, d); err != nil {
			return nil, err
		}
		hk.Registry.Restoring(d.UUID)
		return nil, nil
	case api.OpPrepare:
		return nil, hk.prepare(ctx, call, d)
	case api.OpStart:
		return nil, hk.start(ctx, call, d)
	case api.OpStarted:
		return nil, hk.started(ctx, call, d)
	}
	return nil, hk.ensureHeld(ctx, call, d) // api.OpAttach: libvirt takes over a QEMU that it has not started
}

// requestFor returns the request under which a call acquires volumes.
func requestFor(call api.HookCall) activation.Request {
	attempt := model.Attempt{LibvirtdPID: call.Stamp.LibvirtdPID, LibvirtdStart: call.Stamp.LibvirtdStart}
	return activation.Request{Owner: call.UUID, Guest: call.Guest, Attempt: attempt}
}

// refuse journals a refusal, and returns it with the message that libvirt shows.
func (hk *Hooks) refuse(
	ctx context.Context, call api.HookCall, cause *executor.Cause, holds journal.HoldChange, why error,
) api.HookVerdict {
	verb := "start"
	if call.Op == api.OpMigrate || call.Op == api.OpRestore || call.Op == api.OpAttach {
		verb = call.Op
	}
	text := fmt.Sprintf("cannot %s %s: %s", verb, message.Quote(call.Guest), api.OneLine(why.Error()))
	hk.Log.Warn("refused", "op", call.Op, "guest", call.Guest, "reason", text, "hook_call", cause.HookCall)
	hk.finishCall(ctx, call, journal.HookVerdict{Verdict: journal.VerdictRefused, Message: text}, cause, holds)
	return api.HookVerdict{Message: text}
}

// note journals and follows a call that cannot be refused: an event, or any call that was spooled or has used break-glass.
func (hk *Hooks) note(ctx context.Context, call api.HookCall) {
	if uuid, err := domain.UUID(call.XML); err == nil {
		call.UUID = uuid
	}
	cause, _ := hk.beginCall(ctx, call) //nolint:errcheck // a stop needs no journal, and each pass reports its failure
	hk.handleEvent(executor.WithCause(ctx, cause), call)

	verdict := journal.HookVerdict{Verdict: journal.VerdictNoted}
	if call.Bypassed {
		verdict.Verdict = journal.VerdictBypassed
		hk.Log.Warn("BREAK GLASS: guest allowed without protection", "guest", call.Guest, "op", call.Op)
	}
	hk.finishCall(ctx, call, verdict, cause, journal.HoldChange{})
}

func parseCall(call api.HookCall) (*domain.Domain, error) {
	if len(call.XML) == 0 && call.UUID != "" {
		return nil, api.NewError(api.KindBadRequest, "the domain XML is empty")
	}
	d, err := domain.Parse(call.XML)
	if err != nil {
		return nil, api.NewError(api.KindBadRequest, err.Error())
	}
	return d, nil
}

// beginCall journals a call. It returns the cause of the call's programs even with an error.
func (hk *Hooks) beginCall(ctx context.Context, call api.HookCall) (*executor.Cause, error) {
	id, err := hk.Journal.AddHookCall(ctx, call)
	text := fmt.Sprintf("hook %s %s", call.Op, message.Quote(call.Guest))
	return &executor.Cause{Text: text, HookCall: id, Record: id != 0}, err
}

// finishCall journals the verdict on a call together with the change of the holds.
func (hk *Hooks) finishCall(
	ctx context.Context, call api.HookCall, v journal.HookVerdict, cause *executor.Cause, holds journal.HoldChange,
) {
	if call.Op == api.OpStarted {
		defer hk.Signals.Kick() // QEMU can be observed now
	}
	ctx = context.WithoutCancel(ctx)
	if cause.HookCall == 0 {
		hk.Holds.Persist(ctx, holds)
		return
	}

	holds.Steps = append(holds.Steps, cause.TakeSteps()...)
	err := hk.Holds.WriteWith(holds, func(holds journal.HoldChange) error {
		return hk.Journal.FinishHookCall(ctx, cause.HookCall, v, cause.TakeQueries(), holds)
	})
	if err != nil {
		hk.Holds.MarkDirty()
		hk.Log.Error("cannot record the end of a hook call", "hook_call", cause.HookCall, "err", err)
	}
}

// ReplaySpool handles an event that the hook has spooled. At startup, call it after loading and before serving the
// socket, so that old events precede new ones.
func (hk *Hooks) ReplaySpool(ctx context.Context, call api.HookCall) {
	call.Spooled = true
	hk.Hook(ctx, call)
}
