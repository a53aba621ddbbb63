package volume

import (
	"cmp"
	"context"
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/command/shared/jobrun"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/engine/activation"
)

// volumeErase implements volume.erase. It also implements volume.delete, whose own steps are in delete.go.
//
// Steps:
//  1. Start acquires the volume exclusively, and repeats the checks under that lock.
//  2. It tags the volume as incomplete, and records in another tag the offset up to which it has been zeroed.
//  3. A job zeroes the volume, and discards its blocks if that was requested. The offset is updated periodically.
//  4. Finish gives a thin volume an empty image.
//  5. It removes the incomplete tag, the offset and the tags that described the old content.
//
// Commit point: step 5, which makes the volume usable again. The old data is lost from the job's first write, so a
// failure undoes step 2 only if the job cannot have written anything and the volume was complete before.
//
// After a crash: the job outlives the daemon, which continues when it returns. A crash of the host ends the job, and the
// incomplete tag keeps guests from starting with the volume. When the executor returns, it commits the erase if the job
// had succeeded, and otherwise fails the command. A repetition of the command on any host resumes at the recorded offset,
// after checking the part before it. After the commit point, only the holds remain to be released.
type volumeErase struct {
	deps.Deps
	remove bool // the command is volume.delete
	marks  *markTimer
}

type eraseRun = kind.Run[erasePlan]

func declareErase(d deps.Deps, marks *markTimer) command.Kind {
	return declareErasure(volumeErase{Deps: d, marks: marks}, func(args api.EraseArgs) erasePlan {
		return erasePlan{Volume: args.Volume, Throttle: args.Throttle, Discard: args.Discard}
	})
}

// declareErasure declares volume.erase or volume.delete. requested returns a plan that contains only the arguments.
func declareErasure[A any](k volumeErase, requested func(A) erasePlan) command.Kind {
	return kind.New(k.Engine, kind.Type[A, erasePlan]{
		Place:     func(ctx context.Context, args A) (string, error) { return k.place(ctx, requested(args)), nil },
		Plan:      func(ctx context.Context, args A) (command.Plan, error) { return k.plan(ctx, requested(args)) },
		Explain:   k.Explain,
		Work:      k.work,
		Judge:     k.judge,
		Unplanned: requested,
		Result: func(_ context.Context, r *eraseRun) any {
			return api.EraseResult{Volume: r.Plan.Volume, Size: r.Plan.Size, Zeroed: r.Plan.Zero, Deleted: k.remove}
		},
	})
}

// work can stop a job in either case, because the arguments alone do not tell whether the volume is zeroed.
func (k volumeErase) work(plan erasePlan) kind.Work[erasePlan] {
	if !plan.Zero {
		work := kind.Job(k.Jobs, k.start, k.removeUnzeroed)
		work.Status = nil
		return work
	}
	work := kind.Job(k.Jobs, k.start, k.finishZeroing)
	work.Status = k.status
	work.WhileRunning = k.recordOffset
	return work
}

// verb names the command in messages.
func (k volumeErase) verb() string {
	if k.remove {
		return "delete"
	}
	return "erase"
}

// maxThrottle is the highest valid limit, in MiB/s.
const maxThrottle = 1 << 20

// erasePlan is the stored plan.
type erasePlan struct {
	Volume   string         `json:"volume"` // "vg/lv"
	ID       model.VolumeID `json:"id"`
	Size     int64          `json:"size"` // bytes
	Zero     bool           `json:"zero"`
	Discard  bool           `json:"discard"`
	Throttle int64          `json:"throttle"` // MiB/s
	// Was is set if the volume was already incomplete at planning; From bytes had been zeroed by then.
	Was  bool  `json:"was"`
	From int64 `json:"from"`
	// Leftover is that of api.DeleteArgs.
	Leftover string `json:"leftover,omitempty"`
}

// steps returns the steps of the job. A fully zeroed volume also gets one, so that it needs no special case.
func (p erasePlan) steps() []job.Step {
	return step.EraseSteps(managedlv.Device(p.Volume), p.ID.DMUUID(), p.From, p.Size, p.Throttle, p.Discard)
}

// matches reports whether a volume has the planned identity and size, and is still a leftover if it must be.
func (p erasePlan) matches(volume model.Volume) bool {
	isRequested := p.Leftover == "" || (volume.ID.LV == p.Leftover && volume.LeftoverKind() != "")
	return isRequested && volume.ID == p.ID && volume.Size == p.Size
}

func (k volumeErase) place(ctx context.Context, plan erasePlan) string {
	if plan.checkThrottle() != nil {
		return "" // plan reports it
	}
	if holder := k.Locks.Holder(ctx, plan.Volume); holder != "" {
		return holder
	}
	return k.hostOfRecord(ctx, plan.Volume)
}

// plan completes a plan that contains only the arguments.
func (k volumeErase) plan(ctx context.Context, plan erasePlan) (command.Plan, error) {
	if err := plan.checkThrottle(); err != nil {
		return command.Plan{}, err
	}
	volume, err := k.Engine.Lookup(ctx, plan.Volume)
	if err != nil {
		return command.Plan{}, err
	}

	plan.Volume = volume.Name()
	plan.ID = volume.ID
	plan.Size = volume.Size
	if !plan.matches(volume) {
		return command.Plan{}, refuse.InUse("%s is no longer the leftover that was to be deleted, so it is kept", plan.Volume)
	}
	plan.From, plan.Was = zeroedTo(volume)
	plan.Zero = plan.Zero || !k.remove || k.ZeroFirst(ctx, volume.VG)
	if plan.Discard && !plan.Zero {
		return command.Plan{}, refuse.BadRequest("--discard requires --zero")
	}

	var stop command.RequiredStop
	if hold, isHeld := k.guestHold(volume); isHeld && command.AssumesStop(ctx) {
		stop.Guest = hold.Guest
	}
	idle := make(chan error, 1)
	go func() { // while the other hosts look for dependents
		defer close(idle)
		if !stop.IsNeeded() {
			idle <- k.checkIdle(ctx, volume)
		}
	}()
	if err := cmp.Or(k.checkExpendable(k.planning(ctx), volume), <-idle); err != nil {
		return command.Plan{}, err
	}

	note := fmt.Sprintf("%s (%s) is %sd, and all its data is lost", plan.Volume, api.FormatSize(plan.Size), k.verb())
	targets := []command.Target{command.VolumeTarget(volume, false)}
	return command.Plan{Targets: targets, Record: plan, Backend: plan.Zero, Notes: []string{note}, Stop: stop}, nil
}

func (p erasePlan) checkThrottle() error {
	if p.Throttle < 0 || p.Throttle > maxThrottle {
		return refuse.BadRequest("invalid throttle %d MiB/s; specify a positive limit, or 0 for no limit", p.Throttle)
	}
	return nil
}

// checkExpendable refuses a volume whose data anything depends on.
func (k volumeErase) checkExpendable(ctx context.Context, volume model.Volume) error {
	if err := checkNotScratch(ctx, k.Deps, volume); err != nil {
		return err
	}
	return k.Engine.Expendable(ctx, volume, k.remove)
}

// checkIdle refuses a volume that a guest holds here, or that cannot be locked exclusively.
func (k volumeErase) checkIdle(ctx context.Context, volume model.Volume) error {
	if hold, isHeld := k.guestHold(volume); isHeld {
		return refuse.InUse("%s is in use on this host (%s) by %s as a %s disk; first stop it with %s",
			volume.Name(), k.Host, hold.Subject(), hold.Role, api.Advise("virtlvm guest stop %s", hold.Guest))
	}
	return k.Engine.Free(ctx, activation.Owner{}, volume, model.RoleWritable)
}

// guestHold returns the hold of a guest of this host on a volume.
func (k volumeErase) guestHold(volume model.Volume) (_ model.Hold, isHeld bool) {
	for _, hold := range k.Engine.HoldsOf(volume.ID) {
		if model.IsGuest(hold.Owner) {
			return hold, true
		}
	}
	return model.Hold{}, false
}

func (k volumeErase) start(ctx context.Context, r *eraseRun) error {
	work := r.Owner()
	listed, err := k.Engine.Lookup(ctx, r.Plan.Volume) // Acquire reports a lookup that fails
	unchanged := err == nil && r.Plan.matches(listed)
	if unchanged && !r.Plan.Zero {
		removed, err := k.Engine.RemoveIdle(ctx, work, listed)
		if err != nil {
			return err
		}
		if removed {
			return nil
		}
	}

	volume, err := k.Engine.Acquire(ctx, work, r.Plan.Volume, model.RoleWritable)
	if err != nil {
		return err
	}
	if err := k.checkUnderLock(ctx, r.Key, r.Plan, volume); err != nil {
		return err
	}
	if !r.Plan.Zero {
		return nil // Finish removes it
	}

	if err := k.mark(ctx, r.Key, volume, r.Plan.From); err != nil {
		return err
	}
	k.marks.written(r.Key, r.Plan.From, k.Now())
	return jobrun.Start(ctx, k.Jobs, r.Key, "fill "+r.Plan.Volume+" with zeros", r.Plan.steps())
}

// checkUnderLock repeats the checks of Plan for the command with a key, now that it holds the volume.
func (k volumeErase) checkUnderLock(ctx context.Context, key string, plan erasePlan, volume model.Volume) error {
	if plan.Zero { // otherwise Engine.Remove looks for dependents
		if err := k.checkExpendable(k.locking(ctx, key), volume); err != nil {
			return err
		}
	}

	if volume.HasTag(model.TagIncomplete + key) { // the command has marked it already, so it has been checked as a leftover
		plan.Leftover = ""
	}
	zeroed, _ := zeroedTo(volume)
	progressLost := zeroed < plan.From && !volume.HasTag(model.TagIncomplete+key)
	if !plan.matches(volume) || progressLost {
		return refuse.InUse("%s was replaced or modified after the command was submitted; repeat the command", plan.Volume)
	}
	return nil
}
