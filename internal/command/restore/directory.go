package restore

import (
	"cmp"
	"context"
	"encoding/json"
	"path/filepath"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/backup/offsite"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/command"
	"virtlvm/internal/command/deps"
	"virtlvm/internal/command/job"
	"virtlvm/internal/engine/activation"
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
}

// encode uses a shared target, because the directory has its own lock.
func (p directoryPlan) encode(dir, guest string) (command.Plan, error) {
	target := deps.GuestTarget("backups "+guest, cmp.Or(guest, dir))
	target.Shared = true
	return command.Plan{Targets: []command.Target{target}, Record: p, Backend: p.Step != nil}, nil
}

func (directoryCommand[A]) Place(context.Context, A) (string, error) { return "", nil }

func (k directoryCommand[A]) Start(ctx context.Context, c command.Command, p directoryPlan) error {
	if p.Step == nil {
		return nil
	}
	return deps.StartJob(ctx, k.Jobs, c.Key, c.Kind, job.Steps("reading the backups", p.Step))
}

func (k directoryCommand[A]) Status(ctx context.Context, c command.Command, p directoryPlan) (command.Status, error) {
	if p.Step == nil {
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

// jobResult decodes the last line of the job's output, or returns why the job failed.
func jobResult(ctx context.Context, k deps.Deps, c command.Command, s command.Status, into any) (failure string, err error) {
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

// reportDamage makes the status of the policies agree with what a command has found out or removed.
// One that has failed does not clear an error.
func (k directoryCommand[A]) reportDamage(ctx context.Context, c command.Command, p directoryPlan, failed bool) {
	known, _ := k.Policies().ReadIfListed(ctx) // the scheduler reports an unreadable document
	for i := 0; i < len(p.Dirs) && len(known.Policies) > 0; i++ {
		r := backupdir.Repo{FS: k.Files, Path: p.Dirs[i]}
		owner, err := r.Owner(ctx)
		ids, unlisted := r.IDs(ctx)
		found, damage := cmp.Or(err, unlisted), ""
		if found == nil {
			found = r.Checker(backupdir.Headers).Verify(ctx, ids)
		}
		if deps.OutcomeUnknown(ctx, found) || found == nil && failed {
			continue
		} else if found != nil {
			damage = found.Error() + "; see 'virtlvm backup delete'"
		}
		set := func(d policy.Document) bool {
			return d.SetDamage(cmp.Or(p.UUID, owner.UUID), owner.Guest, filepath.Dir(r.Path), damage, p.Deleted)
		}
		if set(known) {
			updateStatus(ctx, k.Deps, c, func(d policy.Document) { set(d) })
		}
	}
}

// updateStatus changes what 'backup status' shows.
func updateStatus(ctx context.Context, k deps.Deps, c command.Command, change func(policy.Document)) {
	store := k.Policies()
	store.Wait = time.Minute
	vgs, _ := k.OpenVGs(ctx) // the record may exist regardless
	if _, err := store.Update(ctx, activation.Work{Key: c.Key}, vgs, func(d policy.Document) error { change(d); return nil }); err != nil {
		api.Warn(ctx, api.WarnOther, "", "'virtlvm backup status' does not show the result: %v", err)
	}
}
