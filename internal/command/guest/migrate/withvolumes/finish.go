package withvolumes

import (
	"cmp"
	"context"
	"encoding/json"
	"os"
	"slices"

	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
)

// Finish implements deps.Command.
func (k Mover) Finish(ctx context.Context, c command.Command, p Plan, s command.Status) (command.Verdict, error) {
	v, err := k.settle(ctx, c, p, s)
	if err != nil || v.Outcome == command.NotYet {
		return v, err
	}
	if v, err = k.Conclude(ctx, c.Key, v); err != nil {
		return v, err
	}
	return v, os.RemoveAll(string(k.workspace(c)))
}

// settle decides which set of disks is the guest's, and disposes of the other.
func (k Mover) settle(ctx context.Context, c command.Command, p Plan, s command.Status) (command.Verdict, error) {
	job, err := deps.JobResult(ctx, k.Jobs, c.Key)
	if err != nil {
		return command.Verdict{}, err
	}
	at, _ := k.workspace(c).load()
	at.Failure = cmp.Or(at.Failure, deps.FailureReason(k.Jobs, c, job, s.Began))
	v, err := deps.NotDone("cannot migrate %s to %s: %s", p.Guest, p.To, at.Failure), error(nil)
	ran := job.OK() || deps.MayHaveWritten(job)
	if ran {
		v, err = k.judge(ctx, c, p, s)
	}
	arrived := err == nil && v.Outcome == command.Done
	if arrived && (job.OK() || p.Offline || len(p.disks()) == 0) {
		return k.commit(ctx, c, p, v)
	}
	there, silence := callUsage.Do(ctx, k.peers(), p.To, p.request(c))
	if arrived && silence == nil {
		if there.Running || there.Defined {
			return k.commit(ctx, c, p, v)
		}
		v = deps.NotDone("the migration of %s was interrupted, and it is running on %s without the copies", p.Guest, p.To)
	}
	if silence == nil && err == nil && v.Outcome == command.NotDone {
		v, silence = k.rollBack(ctx, c, p, v, there)
	}
	if job.OK() && silence == nil {
		return v, err
	}
	// A guest that libvirt has left on this host need not wait for a destination that may never return.
	if at.recordAttempt(ctx, silence, k.Now()) && !job.OK() && (!ran || k.stayed(p)) {
		return deps.NotDone("cannot migrate %s to %s: %s; the guest keeps its disks on %s%s (%v)",
			p.Guest, p.To, at.Failure, p.From, p.leftovers(), silence), k.unmarkLeaving(ctx, c, p)
	}
	return v, cmp.Or(k.workspace(c).save(at), silence, err)
}

// judge completes the migration itself. A stopped guest leaves this host only if its copies are still current.
func (k Mover) judge(ctx context.Context, c command.Command, p Plan, s command.Status) (command.Verdict, error) {
	if _, _, err := k.Local().Find(p.Guest); p.Offline && !deps.IsNotFound(err) {
		if err := k.checkSources(ctx, c, p); deps.Retryable(ctx, err) {
			return command.Verdict{}, err
		} else if err != nil {
			return deps.NotDone("cannot migrate %s to %s: %v", p.Guest, p.To, err), nil
		}
	}
	return k.migration().Finish(ctx, c, p.MigrationPlan, s)
}

// stayed reports whether the guest is on this host in the state that it had before.
func (k Mover) stayed(p Plan) bool {
	if p.Offline {
		_, _, err := k.Local().Find(p.Guest)
		return err == nil
	}
	g, err := k.Local().Running(p.Guest)
	undecided := slices.ContainsFunc(k.Engine.HoldsBy(p.UUID), func(h model.Hold) bool { return h.Phase == model.PhaseLent })
	return err == nil && !undecided && (p.Paused || g.State == deps.StateRunning)
}

// Investigate implements deps.Command. Only the source can complete a migration whose guest has arrived.
func (k Mover) Investigate(ctx context.Context, c command.Command, p Plan) (_ command.Verdict, err error) {
	var there usage
	if p.To == k.Host {
		there, err = (&receiver{Deps: k.Deps}).usage(ctx, p.request(c))
	} else {
		there, err = callUsage.Do(ctx, k.peers(), p.To, p.request(c))
	}
	if err != nil || there.Defined || there.Running {
		return deps.NotYet("guest %s has reached %s, but its copies there remain marked as incomplete until %s finishes the command; wait for that host, or check the guest and run 'virtlvm command resolve'", p.Guest, p.To, p.From), err
	}
	if c.Plan, err = json.Marshal(p.MigrationPlan); err != nil {
		return command.Verdict{}, err
	}
	v, err := k.migration().Investigate(ctx, c)
	if v.Outcome == command.NotDone {
		v.Reason += p.leftovers()
	}
	return v, err
}
