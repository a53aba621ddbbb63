package guest

import (
	"cmp"
	"context"
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/wait"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/jobrun"
)

// The hook does not wait for a lock. A start that meets a command of another host, such as guest.set, is therefore repeated.

// jobOf returns the ID of the latest job of a start.
func (p startPlan) jobOf(c command.Command) string {
	if p.Repeats == 0 {
		return c.Key
	}
	return command.JobID(c.Key, fmt.Sprint(p.Repeats))
}

func (k start) whyFailed(c command.Command, p startPlan, r job.Report, began error) api.Text {
	if r.Step > 0 { // a cancellation does not end an attempt, so it is not the cause
		c.Cancelled = ""
	}
	c.Key = p.jobOf(c)
	return jobrun.FailureReason(k.Jobs, c, r, began)
}

// repeatOrFail deals with a job that has not started the guest.
func (k start) repeatOrFail(ctx context.Context, c command.Command, p startPlan, reason api.Text) error {
	if p.Refused.IsZero() {
		p.Refused = k.Now()
	}
	metCommand := k.Engine.StartMetCommand(p.UUID) // libvirt relays only the text of the hook
	isWanted := c.Cancelled == "" && !c.Rebooted
	if !metCommand || !isWanted || k.Now().Sub(p.Refused) >= wait.Patience {
		return p.failed(reason)
	}

	if err := k.prepare(ctx, p); err != nil {
		return cmp.Or(ctx.Err(), p.failed(api.Textf("%v", err)))
	}
	p.Repeats++
	if err := command.Amend(ctx, p); err != nil {
		return err
	}
	tolerate.Log(ctx, "repeat the start of a guest", k.launch(ctx, c, p)) // the state of the job decides
	return kind.Waiting("another command came first")
}

func (p startPlan) failed(reason api.Text) error {
	return kind.Failed("cannot start guest %s on %s: %s", p.Guest, p.Host, reason)
}
