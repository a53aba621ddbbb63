package restore

import (
	"cmp"
	"context"
	"encoding/json"
	"strings"

	"virtlvm/internal/command"
	"virtlvm/internal/command/deps"
	"virtlvm/internal/command/job"
)

// directoryCommand is the common part of the commands that access only the backup directory.
type directoryCommand[A any] struct{ deps.Deps }

// directoryPlan is their stored plan.
type directoryPlan struct {
	Dirs []string `json:"dirs,omitempty"` // to list
	Step []string `json:"step,omitempty"` // of the job, if there is one
}

// encode uses a shared target, because the directory has its own lock.
func (p directoryPlan) encode(dir, guest string) (command.Plan, error) {
	target := deps.GuestTarget("backups "+guest, cmp.Or(guest, dir))
	target.Shared = true
	record, err := deps.EncodePlan(p)
	return command.Plan{Targets: []command.Target{target}, Record: record, Backend: p.Step != nil}, err
}

// Place implements deps.Command.
func (directoryCommand[A]) Place(context.Context, A) (string, error) { return "", nil }

// Start implements deps.Command.
func (k directoryCommand[A]) Start(ctx context.Context, c command.Command, p directoryPlan) error {
	if p.Step == nil {
		return nil
	}
	return k.StartJob(ctx, c.Key, c.Kind, job.Steps("reading the backups", p.Step))
}

// Status implements deps.Command.
func (k directoryCommand[A]) Status(ctx context.Context, c command.Command, p directoryPlan) (command.Status, error) {
	if p.Step == nil {
		return command.Status{Where: command.Ended}, nil
	}
	s, _ := deps.JobStatus(ctx, k.Jobs, c.Key)
	return s, nil
}

// Investigate implements deps.Command.
func (directoryCommand[A]) Investigate(_ context.Context, c command.Command) (command.Verdict, error) {
	return deps.NotYet("only %s knows the result; the command can safely be repeated on another host", c.Executor), nil
}

// Result implements deps.Command. Finish has attached the result.
func (directoryCommand[A]) Result(context.Context, command.Command, directoryPlan) any { return nil }

// jobResult decodes the last line of the job's output, or returns why the job failed.
func (k directoryCommand[A]) jobResult(ctx context.Context, c command.Command, s command.Status, into any) (failure string, err error) {
	if r, err := deps.JobResult(ctx, k.Jobs, c.Key); err != nil || !r.OK() {
		return deps.FailureReason(k.Jobs, c, r, s.Began), err
	}
	out, _, err := k.Jobs.Output(c.Key)
	out = strings.TrimSpace(out)
	if json.Unmarshal([]byte(out[strings.LastIndexAny(out, "\r\n")+1:]), into) != nil {
		failure = "the output of the job was lost; repeat the command"
	}
	return failure, err
}
