// Package restore implements cluster.restore. It restores each guest, setting and start with a command of its own, and plans
// only what the cluster lacks, so it can be repeated on any host.
package restore

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/loss"
	"virtlvm/internal/command/shared/schedule"
	"virtlvm/internal/engine/activation"
)

// Types declares the command types of this package.
func Types(d deps.Deps) []deps.Type {
	return []deps.Type{{
		Name: api.KindClusterRestore, Access: deps.Root("restore guests, because their definitions can grant access to any file on a host"),
		Kind:     deps.Typed(restorer{d, schedule.New(d)}),
		Recovery: deps.RecoveredAs(api.KindBackupRestore),
	}}
}

type restorer struct {
	deps.Deps
	scheduler *schedule.Scheduler
}

// plan is the stored plan.
type plan struct {
	Parallel int    `json:"parallel"`
	Tasks    []task `json:"tasks"` // the highest priority first, and those of one guest in order
	// Impossible has the reason for each guest that cannot be restored.
	Impossible map[string]string  `json:"impossible,omitempty"`
	Existing   []string           `json:"existing,omitempty"`
	Policies   []api.BackupPolicy `json:"policies,omitempty"`
	// Settings are those of the cluster that are added.
	Settings map[string]string `json:"settings,omitempty"`
	// Superseding has the UUIDs of the guests that no host defines, and whose surviving volumes their restores replace.
	Superseding []string `json:"superseding,omitempty"`
	// Lost is set if the cluster gets a new record.
	Lost loss.Loss `json:"lost,omitzero"`
	// Guests is the account if all restores succeed.
	Guests []api.GuestAccount `json:"guests,omitempty"`
}

// task is a sub-command. It begins when the previous task of its guest has ended, and not at all if the restore has failed.
type task struct {
	Guest   string             `json:"guest"`
	UUID    string             `json:"uuid,omitempty"` // set if the request names the guest by it
	Request api.CommandRequest `json:"request"`
	// Follows is set if the previous task must have succeeded.
	Follows bool  `json:"follows,omitempty"`
	Bytes   int64 `json:"bytes,omitempty"`
	// Queued is set if space may run out. The restore then waits for all tasks before it, except for starts.
	Queued bool `json:"queued,omitempty"`
	// A start waits for those with a higher Priority, and for their Delay in seconds.
	Priority int   `json:"priority,omitempty"`
	Delay    int64 `json:"delay,omitempty"`
}

func (restorer) Place(context.Context, api.ClusterRestoreArgs) (string, error) { return "", nil }

func (k restorer) Finish(ctx context.Context, c command.Command, p plan, s command.Status) (command.Verdict, error) {
	if s.Began != nil && p.Lost.Record {
		return k.Conclude(ctx, c.Key, deps.NotDone("cannot replace the record of the cluster: %v", s.Began))
	}
	report, err := k.scheduler.Observe(ctx, c, p.scheduled(c))
	if err != nil {
		return command.Verdict{}, err
	}
	t := tallyOf(p, report)
	for _, guest := range t.spared {
		api.Warn(ctx, api.WarnOther, "", "guest %s is left as it is, because another command has restored it meanwhile", guest)
	}
	result := api.ClusterRestoreResult{Restored: t.restored, Existing: slices.Concat(p.Existing, t.spared), Started: t.started}
	failed := t.failed
	switch result.Policies, err = k.addPolicies(ctx, c, p.Policies); {
	case deps.Retryable(ctx, err) && (c.Cancelled == "" || ctx.Err() != nil):
		return command.Verdict{}, err
	case err != nil:
		failed = append(failed, "the backup policies ("+err.Error()+")")
	}
	err = k.addSettings(ctx, c, p.Settings)
	if deps.Retryable(ctx, err) && (c.Cancelled == "" || ctx.Err() != nil) {
		return command.Verdict{}, err
	}
	if err != nil {
		failed = append(failed, "the settings of the cluster ("+err.Error()+")")
	}
	for _, guest := range slices.Sorted(maps.Keys(p.Impossible)) {
		failed = append(failed, fmt.Sprintf("%s (%s)", guest, p.Impossible[guest]))
	}
	k.scheduler.Forget(c)
	summary := fmt.Sprintf("guests restored: %d, started: %d, already present: %d", len(t.restored), len(t.started), len(result.Existing))
	result.Guests = t.settle(p.Guests)
	summary += describeAccounts(result.Guests)
	warnSuspended(ctx, result.Policies)
	v := deps.NotDone("%s; not completed: %s; correct that, and repeat the command", summary, strings.Join(failed, ", "))
	if len(failed) == 0 {
		v = deps.Done("%s", summary)
	}
	if v, err = deps.WithResult(v, result); err != nil {
		return v, err
	}
	return k.Conclude(ctx, c.Key, v)
}

// addPolicies stores policies without checking their directories, which may not exist yet.
func (k restorer) addPolicies(ctx context.Context, c command.Command, policies []api.BackupPolicy) (names []string, _ error) {
	if len(policies) == 0 {
		return nil, nil
	}
	vgs, err := k.OpenVGs(ctx)
	if err == nil {
		_, err = k.Policies().Update(ctx, activation.Work{Key: c.Key}, vgs, func(d policy.Document) error {
			for _, p := range policies {
				if d.Policies[p.Name].Name == "" {
					d.Set(p)
				}
			}
			return nil
		})
	}
	for i := 0; i < len(policies) && err == nil; i++ {
		names = append(names, policies[i].Name)
	}
	return names, err
}

func (restorer) Investigate(_ context.Context, c command.Command) (command.Verdict, error) {
	return deps.NotDone("%s failed during the restore; repeat the command, which does only what is missing", c.Executor), nil
}

// Result implements deps.Command. Finish has attached the result.
func (restorer) Result(context.Context, command.Command, plan) any { return nil }
