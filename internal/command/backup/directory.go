package backup

import (
	"cmp"
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/backup/offsite"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/backups"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/command/shared/jobrun"
)

// directoryCommand is the common part of the commands that access only the backup directory.
type directoryCommand struct{ deps.Deps }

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
	// Expired names the policies whose backups of a deleted guest it removes. Without a Step, there are none, and Kept counts the others.
	Expired []string `json:"expired,omitempty"`
	Kept    int      `json:"kept,omitempty"`

	// These are only for explain.
	guest   string
	backups []api.PlannedBackup
}

func (p directoryPlan) hasJob() bool { return p.Step != nil || p.Copy != nil }

// encode uses a shared target, because the directory has its own lock.
func (p directoryPlan) encode(dir, guest string) (command.Plan, error) {
	target := command.GuestTarget("backups "+guest, cmp.Or(guest, dir, "all guests"))
	target.Shared = true
	return command.Plan{Targets: []command.Target{target}, Record: p, Backend: p.hasJob()}, nil
}

// encodeRemoval is encode for a prune or deletion.
func (p directoryPlan) encodeRemoval(place string) (command.Plan, error) {
	out, err := p.encode(place, p.guest)
	out.Backups = p.backups
	return out, err
}

type directoryRun = kind.Run[directoryPlan]

// declareDirectory declares a command that differs from the others only in its plan and its work.
func declareDirectory[A any](
	k directoryCommand, plan func(context.Context, A) (command.Plan, error), work func(directoryPlan) kind.Work[directoryPlan],
) command.Kind {
	return kind.New(k.Engine, kind.Type[A, directoryPlan]{Plan: plan, Explain: k.explain, Work: work, Judge: k.judge})
}

// job is the work of a plan with a Step.
func (k directoryCommand) job(finish func(context.Context, *directoryRun) error) func(directoryPlan) kind.Work[directoryPlan] {
	return kind.Always(kind.Job(k.Jobs, k.start, finish))
}

func (k directoryCommand) start(ctx context.Context, r *directoryRun) error {
	p := r.Plan
	if len(p.Deleted) > 0 {
		backups.ExpectDeletion(ctx, k.Deps, backupdir.Repo{FS: k.Files, Path: p.Dirs[0]}, p.UUID, p.Deleted)
	}
	return jobrun.Start(ctx, k.Jobs, r.Key, r.Kind, job.Steps("reading the backups", p.Step))
}

func (directoryCommand) judge(_ context.Context, r *directoryRun) error {
	return kind.Undecided("only %s knows the result; the command can safely be repeated on another host", r.Executor)
}

// reportDamage makes the status of the policies agree with what a command has found out or removed.
// One that has failed does not clear an error.
func (k directoryCommand) reportDamage(ctx context.Context, p directoryPlan, failed bool) {
	for _, dir := range p.Dirs {
		backups.Finding{Path: dir, UUID: p.UUID, Resolves: !failed, Deleted: p.Deleted}.Report(ctx, k.Deps)
	}
}
