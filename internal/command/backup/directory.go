package backup

import (
	"cmp"
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/backup/offsite"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/backups"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/job/step"
)

// directoryCommand is the common part of the commands that access only the backup directory.
type directoryCommand[A any] struct{ deps.Deps }

// directoryPlan is their stored plan.
type directoryPlan struct {
	Dirs    []string `json:"dirs,omitempty"`    // the subdirectories
	Step    []string `json:"step,omitempty"`    // of the job, if there is one
	Deleted []string `json:"deleted,omitempty"` // IDs
	UUID    string   `json:"uuid,omitempty"`    // of the guest whose last backup may be deleted
	// Remote and Selected take the place of Dirs for an off-site copy.
	Remote   string            `json:"remote,omitempty"`
	Selected offsite.Selection `json:"selected,omitzero"`
	// Copy takes the place of Step for an upload, which learns the identity of its remote when it starts.
	Copy *step.CopyBackups `json:"copy,omitempty"`

	// These are only for Describe.
	guest   string
	backups []api.PlannedBackup
}

func (p directoryPlan) hasJob() bool { return p.Step != nil || p.Copy != nil }

// encode uses a shared target, because the directory has its own lock.
func (p directoryPlan) encode(dir, guest string) (command.Plan, error) {
	target := deps.GuestTarget("backups "+guest, cmp.Or(guest, dir, "all guests"))
	target.Shared = true
	return command.Plan{Targets: []command.Target{target}, Record: p, Backend: p.hasJob()}, nil
}

func (directoryCommand[A]) Place(context.Context, A) (string, error) { return "", nil }

func (k directoryCommand[A]) Start(ctx context.Context, c command.Command, p directoryPlan) error {
	if p.Step == nil {
		return nil
	}
	if len(p.Deleted) > 0 {
		backups.ExpectDeletion(ctx, k.Deps, backupdir.Repo{FS: k.Files, Path: p.Dirs[0]}, p.UUID, p.Deleted)
	}
	return deps.StartJob(ctx, k.Jobs, c.Key, c.Kind, job.Steps("reading the backups", p.Step))
}

func (k directoryCommand[A]) Status(ctx context.Context, c command.Command, p directoryPlan) (command.Status, error) {
	if !p.hasJob() {
		return command.Status{Where: command.Ended}, nil
	}
	s, _ := deps.JobStatus(ctx, k.Jobs, c.Key)
	return s, nil
}

func (directoryCommand[A]) Investigate(_ context.Context, c command.Command) (command.Verdict, error) {
	return deps.NotYet("only %s knows the result; the command can safely be repeated on another host", c.Executor), nil
}

// Result implements deps.Command. Finish has attached the result.
func (directoryCommand[A]) Result(context.Context, command.Command, directoryPlan) any { return nil }

// reportDamage makes the status of the policies agree with what a command has found out or removed.
// One that has failed does not clear an error.
func (k directoryCommand[A]) reportDamage(ctx context.Context, p directoryPlan, failed bool) {
	for _, dir := range p.Dirs {
		backups.Finding{Path: dir, UUID: p.UUID, Resolves: !failed, Deleted: p.Deleted}.Report(ctx, k.Deps)
	}
}
