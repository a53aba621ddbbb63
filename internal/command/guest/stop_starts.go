package guest

import (
	"cmp"
	"context"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
	"virtlvm/internal/base/wait"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/guestdisk"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/libvirt/running"
	"virtlvm/internal/peer/hosts"
)

// The stop of a guest that is being started. libvirt cannot abandon a start that waits for a hook, so the stop outlasts it.
//
// Steps:
//  1. Each host cancels its starts, reboots and automatic restarts of the guest. The attempt in progress is then their last.
//  2. The command repeats step 1 until no host has an attempt in progress.
//  3. If that attempt has succeeded, a sub-command stops the guest on its host.
//
// Commit point: none. A cancelled start stays cancelled, even if the stop fails.
//
// After a crash: a restarted daemon repeats step 1, or follows the sub-command. If the guest has started in between, the
// command fails and says so.

const (
	// startPause separates two questions about the starts of a guest.
	startPause = time.Second
	// startAnswerTime is how long a host has to answer one.
	startAnswerTime = 5 * time.Second
	// justBooted is how long after its start a guest is powered off instead of being asked. No system receives a request that early.
	justBooted = 10 * time.Second
	// recordPatience is how long a stop waits for the record, which a host locks for a moment around each automatic restart.
	recordPatience = 10 * time.Second
)

// stoppingReason is the reason for which guest.stop cancels other commands.
const stoppingReason = byStop + "the guest is being stopped"

// startPhase is how far a host has come with a guest.
type startPhase string

const (
	phaseNone      startPhase = ""          // nothing starts or runs
	phasePreparing startPhase = "preparing" // a start is in progress, and libvirt has not forked yet
	phaseLaunching startPhase = "launching" // libvirt has forked, and the guest has not run yet
	phaseBooted    startPhase = "booted"    // it runs, and was neither resumed nor migrated
	phasePresent   startPhase = "present"   // it has a QEMU in any other state
)

// callCancelStarts is step 1 on one host.
var callCancelStarts = api.PeerCall[instance, startPhase]{Path: "/v1/peer/guest/cancel-starts"}

func cancelStartsRoute(k stop) api.PeerRoute {
	return callCancelStarts.Handle(k.cancelStartsHere)
}

// cancelStartsHere observes the guest last, because a start becomes visible there before its other traces end.
func (k stop) cancelStartsHere(ctx context.Context, _ string, guest instance) (startPhase, error) {
	isPreparing := k.Registry.CancelRestart(guest.UUID) || slices.ContainsFunc(k.Engine.HoldsBy(guest.UUID), awaitsQEMU)
	if m := k.Commands(); m != nil && len(m.CancelSelected(ctx, stoppingReason, guest.isStartedBy)) > 0 {
		isPreparing = true
	}

	now, err := k.Local().Observe(guest.query())
	if err != nil {
		return phaseNone, err
	}
	g, listed := now.ByUUID[guest.UUID]
	hasProcess := listed && g.Alive != running.Gone
	switch {
	case hasProcess && isLaunching(g):
		return phaseLaunching, nil
	case hasProcess && g.State == guestdisk.StateRunning && g.Reason == "booted":
		return phaseBooted, nil
	case hasProcess:
		return phasePresent, nil
	case isPreparing:
		return phasePreparing, nil
	}
	return phaseNone, nil
}

// awaitsQEMU reports whether a hold belongs to a start that has no QEMU yet. That is all that shows of a 'virsh start'.
func awaitsQEMU(h model.Hold) bool {
	state := hold.StateOf(h)
	return state == hold.Acquiring || state == hold.Starting
}

func isLaunching(g running.Guest) bool {
	return g.State == guestdisk.StatePaused && g.Reason == "starting up" && g.Job.Async != guestdisk.JobIn
}

// isStartedBy reports whether a command starts or reboots the guest.
func (i instance) isStartedBy(c command.Command) bool {
	startsGuest := c.Kind == api.KindGuestStart || c.Kind == api.KindGuestReboot
	if !startsGuest || len(c.Targets) == 0 {
		return false
	}
	target := c.Targets[0].Volume
	return target == command.GuestTarget(i.UUID, "").Volume || target == rebootTarget(i.UUID, "").Volume
}

// hostPhases has the phase of each host that has answered.
type hostPhases map[string]startPhase

// hostIn returns a host that is in one of the phases, or "".
func (all hostPhases) hostIn(phases ...startPhase) string {
	for host, phase := range all {
		if slices.Contains(phases, phase) {
			return host
		}
	}
	return ""
}

// cancelStarts is step 1. Finish judges by the locks whether a host that does not answer may have the guest.
func (k stop) cancelStarts(ctx context.Context, guest instance) hostPhases {
	group := hosts.All(ctx, k.Engine, k.Host)
	ctx, cancel := context.WithTimeout(ctx, startAnswerTime)
	defer cancel()

	phases, missing := hosts.Ask(ctx, group, k.Peers, callCancelStarts, k.cancelStartsHere, guest)
	missing.Log(ctx, "cancel the starts of a guest")
	all := hostPhases{}
	for _, phase := range phases {
		all[phase.Host] = phase.Value
	}
	return all
}

// mayMeetStart reports whether a deliberate stop has not found a guest that libvirt could stop. After a boot of this host, any
// start is more recent than the stop.
func (k stop) mayMeetStart(c command.Command, p stopPlan, request job.Report) bool {
	isDeliberate := !p.Reboot && !c.Rebooted
	return isDeliberate && !request.OK() && p.UUID != "" && k.Commands() != nil
}

// outlastStarts carries out all steps. It returns nil if they leave the outcome to finish.
func (k stop) outlastStarts(ctx context.Context, r *stopRun) error {
	c := r.Command
	p := r.Plan
	child, err := k.Commands().Children(c).Find(ctx, startedKey(c))
	if err != nil {
		return err
	}
	if child.Status != command.ChildAbsent {
		return k.stopStarted(ctx, r, child.Executor, p.Force)
	}

	if c.Cancelled != "" {
		return nil // a cancelled stop cancels no start
	}

	defer api.WaitingFor(ctx, "the end of the guest's start")()
	var last hostPhases // the latest answers in which the guest was starting, and ran nowhere
	lastAsked := c.Created
	for {
		asked := k.Now()
		now := k.cancelStarts(ctx, p.instance)
		elapsed := k.Now().Sub(lastAsked)

		if host := now.hostIn(phaseBooted, phasePresent); host != "" {
			wasStarting := last[host] != phaseNone
			hasJustStarted := p.Host == "" && elapsed < justBooted
			if !wasStarting && !hasJustStarted {
				return nil // finish reports that it runs
			}
			cannotListen := wasStarting && now[host] == phaseBooted && elapsed < justBooted
			return k.stopStarted(ctx, r, host, p.Force || cannotListen)
		}
		if host := now.hostIn(phaseLaunching); host != "" && p.Force {
			if p.Host != "" {
				return nil // finish reports why libvirt has not ended the process
			}
			return k.stopStarted(ctx, r, host, true)
		}

		starter := now.hostIn(phasePreparing, phaseLaunching)
		if starter == "" {
			isLocked := record.Locked(k.forbidRestart(ctx, p))
			if !isLocked || elapsed >= recordPatience {
				return nil // finish records the stop, or reports why it cannot
			}
		} else {
			if last == nil { // until the restart has locked the record, this makes the hook refuse it
				tolerate.Log(ctx, "cancel the restart of a guest", k.forbidRestart(ctx, p))
			}
			last = now
			lastAsked = asked
			if !k.keepsWaiting(ctx, c, p) {
				return kind.Failed("guest %s is still starting on %s, and may yet run; repeat the command, or add --force",
					p.Guest, starter)
			}
		}

		if !wait.Sleep(ctx, startPause) {
			return ctx.Err()
		}
		view.Refresh(ctx)
	}
}

func (k stop) forbidRestart(ctx context.Context, p stopPlan) error {
	if !k.Registry.Registered(p.UUID) {
		return nil
	}
	return k.Registry.SetStopped(ctx, p.UUID)
}

// keepsWaiting reports whether a stop has neither been cancelled nor timed out. A forced stop has no timeout.
func (k stop) keepsWaiting(ctx context.Context, c command.Command, p stopPlan) bool {
	now, err := k.Commands().View(ctx, c.ID, false)
	tolerate.Log(ctx, "check for a cancellation", err) // the next round does
	hasTime := p.Force || k.Now().Sub(c.Created) < p.Timeout
	return hasTime && now.Cancelled == ""
}

func startedKey(c command.Command) string { return "command " + c.Key + " started" }

// stopStarted is step 3.
func (k stop) stopStarted(ctx context.Context, r *stopRun, host string, force bool) error {
	args := api.StopArgs{Guest: r.Plan.Guest, Force: force}
	if !force {
		args.Timeout = int64(r.Plan.Timeout.Seconds())
	}
	request := command.NewRequest(api.KindGuestStop, host, args)
	child, err := k.Commands().Children(r.Command).SubmitAndWait(ctx, r.Command, startedKey(r.Command), request)
	switch child.Status {
	case command.ChildRunning:
		return kind.Waiting("the guest is stopping")
	case command.ChildDone:
		if child.Answer != nil {
			r.SetResult(child.Answer)
		}
		return kind.DoneWith(child.Lines()...)
	case command.ChildAbsent:
		return cmp.Or(ctx.Err(), kind.Failed("guest %s has started on %s, and cannot be stopped: %v", r.Plan.Guest, host, err))
	default:
		return kind.FailedWith(child.Lines()...)
	}
}
