// Package restore implements cluster.restore. It restores each guest, setting and start with a command of its own, and plans
// only what the cluster lacks, so it can be repeated on any host.
package restore

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/loss"
	"virtlvm/internal/command/shared/schedule"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/objects"
)

// Types declares the command types of this package.
func Types(d deps.Deps) []deps.Type {
	return []deps.Type{{
		Name: api.KindClusterRestore, Access: deps.Root("restore guests, because their definitions can grant access to any file on a host"),
		Kind:      restorer{d, schedule.New(d)}.declare(),
		Recovery:  deps.RecoveredAs(api.KindBackupRestore),
		Redefines: true,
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
	// Network has the filters and networks that some host lacks.
	Network objects.Set `json:"network,omitzero"`
	// Grants are set only if the cluster has lost its record.
	Grants []api.Grant `json:"grants,omitempty"`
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

type run = kind.Run[plan]

func (k restorer) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.ClusterRestoreArgs, plan]{
		Plan:    k.plan,
		Explain: k.explain,
		Work: kind.Always(kind.Work[plan]{
			Start: k.prepare, Status: k.status, WhileRunning: k.submitDue, Finish: k.finish, Cancel: k.cancel,
		}),
		Judge: k.judge,
	})
}

// prepare adds what the guests need before their starts. Only a lost record stops the restores; finish reports the other failures.
// The grants are added only here, because one that is missing hours later may have been revoked.
func (k restorer) prepare(ctx context.Context, r *run) error {
	if err := k.renewRecord(ctx, r); err != nil {
		return err
	}
	tolerate.Warn(ctx, "restore the grants", k.addGrants(ctx, r.Key, r.Plan.Grants))
	k.addNetwork(ctx, r.Plan.Network)
	return nil
}

func (k restorer) finish(ctx context.Context, r *run) error {
	p := r.Plan
	if r.Status.StartErr != nil && p.Lost.Record {
		return kind.Failed("cannot replace the record of the cluster: %v", r.Status.StartErr)
	}
	report, err := k.scheduler.Observe(ctx, r.Command, p.scheduled(r.Command))
	if err != nil {
		return err
	}
	t := tallyOf(p, report)
	for _, guest := range t.spared {
		api.Warn(ctx, api.WarnOther, "", "guest %s is left as it is, because another command has restored it meanwhile", guest)
	}

	failed := t.failed
	policies, err := k.addPolicies(ctx, r.Owner(), p.Policies)
	if r.Retries(ctx, err) {
		return err
	}
	if err != nil {
		failed = append(failed, api.Textf("the backup policies (%v)", err))
	}
	err = k.addSettings(ctx, r.Command, p.Settings)
	if r.Retries(ctx, err) {
		return err
	}
	if err != nil {
		failed = append(failed, api.Textf("the settings of the cluster (%v)", err))
	}
	added, failures := k.addNetwork(ctx, p.Network)
	for _, failure := range failures {
		failed = append(failed, api.Textf("%s", failure))
	}
	for _, guest := range slices.Sorted(maps.Keys(p.Impossible)) {
		failed = append(failed, api.Textf("%s (%s)", guest, p.Impossible[guest]))
	}
	k.scheduler.Forget(r.Command)

	result := api.ClusterRestoreResult{
		Restored: t.restored, Existing: slices.Concat(p.Existing, t.spared), Started: t.started,
		Policies: policies, Guests: t.correctAccounts(p.Guests), Grants: k.presentGrants(ctx, p.Grants, "or was revoked meanwhile"),
		Networks: slices.Sorted(maps.Keys(added.Networks)), Filters: slices.Sorted(maps.Keys(added.Filters)),
	}
	r.SetResult(result)
	noteAccounts(r.Attempt, result.Guests)
	warnSuspended(ctx, policies)
	summary := fmt.Sprintf("guests restored: %d, started: %d, already present: %d", len(t.restored), len(t.started), len(result.Existing))
	if len(failed) > 0 {
		r.Note("not completed: %s", command.OneLine(command.JoinTexts(failed, ", ")))
		r.Note("correct that, and repeat the command")
		return kind.Failed("%s", summary)
	}
	return kind.Done("%s", summary)
}

// addPolicies stores policies without checking their directories, which may not exist yet.
func (k restorer) addPolicies(ctx context.Context, owner activation.Owner, policies []api.BackupPolicy) (names []string, _ error) {
	if len(policies) == 0 {
		return nil, nil
	}
	vgs, err := k.SharedVGs().OpenVGs(ctx)
	if err != nil {
		return nil, err
	}
	_, err = k.Policies().Update(ctx, owner, vgs, func(d policy.Document) error {
		for _, p := range policies {
			if d.Policies[p.Name].Name == "" {
				d.Set(p)
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	for _, p := range policies {
		names = append(names, p.Name)
	}
	return names, nil
}

func (restorer) judge(_ context.Context, r *run) error {
	return kind.Failed("%s failed during the restore; repeat the command, which does only what is missing", r.Executor)
}
