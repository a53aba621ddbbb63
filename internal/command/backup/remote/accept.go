package remote

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/offsite"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/backups"
	"virtlvm/internal/command/shared/deps"
)

// accepter implements backup.remote-accept. It does its work in Finish, which can be repeated.
type accepter struct{ deps.Deps }

type acceptPlan struct {
	api.BackupRemoteAcceptArgs
	Guests []string `json:"guests,omitempty"` // UUIDs of those whose chains are taken over
}

func (accepter) Place(context.Context, api.BackupRemoteAcceptArgs) (string, error) { return "", nil }

func (k accepter) Plan(ctx context.Context, a api.BackupRemoteAcceptArgs) (command.Plan, error) {
	if a.Undo && a.TakeOver {
		return command.Plan{}, deps.BadRequest("specify either --take-over or --undo")
	}
	stored, err := k.Policies().Read(ctx)
	if err != nil {
		return command.Plan{}, err
	}
	if _, known := stored.Remotes[a.Remote]; !known || !a.Undo { // the configuration may no longer have it
		remote, err := k.Remotes().Open(ctx, a.Remote)
		if err != nil {
			return command.Plan{}, err
		}
		a.Remote = remote.Path
	}
	for _, p := range stored.Policies {
		if a.Undo && p.CopyTo == a.Remote {
			return command.Plan{}, deps.InUse("policy %s copies to %s; end that first with --copy-to ''", p.Name, a.Remote)
		}
	}
	p := acceptPlan{BackupRemoteAcceptArgs: a}
	if a.TakeOver {
		all, err := k.Lookup().Everywhere(ctx, lookup.Query{})
		if err := cmp.Or(err, all.Err()); err != nil {
			return command.Plan{}, err
		}
		for _, c := range all.Copies {
			p.Guests = append(p.Guests, c.UUID)
		}
		p.Guests = api.SortedSet(p.Guests)
		api.Warn(ctx, api.WarnProtection, "", "the policies of this cluster will expire what other clusters have uploaded of its guests")
	}
	target := deps.GuestTarget("backup remote "+a.Remote, a.Remote)
	return command.Plan{Targets: []command.Target{target}, Record: p, Notes: []string{p.summary()}, Once: true}, nil
}

func (p acceptPlan) summary() string {
	if p.Undo {
		return "the cluster expects no particular remote at " + p.Remote
	}
	return "the remote at " + p.Remote + " is accepted"
}

func (k accepter) Finish(ctx context.Context, c command.Command, p acceptPlan, _ command.Status) (command.Verdict, error) {
	taken, err := k.apply(ctx, c.Key, p)
	if ctx.Err() != nil {
		return command.Verdict{}, ctx.Err()
	}
	if err != nil {
		return k.Conclude(ctx, c.Key, deps.NotDone("%v; repeat the command", err))
	}
	v := deps.Done("%s", p.summary())
	if p.TakeOver {
		v.Reason += fmt.Sprint("; chains taken over: ", taken)
	}
	if v, err = deps.WithResult(v, api.BackupRemoteAcceptResult{Remote: p.Remote, TakenOver: taken}); err != nil {
		return v, err
	}
	return k.Conclude(ctx, c.Key, v)
}

func (k accepter) apply(ctx context.Context, key string, p acceptPlan) (taken int, _ error) {
	if p.Undo {
		_, err := k.UpdatePolicies(ctx, key, func(d policy.Document) { delete(d.Remotes, p.Remote) })
		return 0, err
	}
	id, err := k.Remotes().Identify(ctx, p.Remote, nil)
	if err != nil {
		return 0, err
	}
	stored, err := k.UpdatePolicies(ctx, key, func(d policy.Document) {
		if !slices.Contains(d.Remotes[p.Remote].IDs, id) {
			d.Accept(p.Remote, id, offsite.NewID())
			d.CopyAgain(p.Remote, k.Now().UTC())
		}
	})
	if err != nil {
		return 0, err
	}
	backups.TryElsewhere(ctx, k.Deps, p.Remote)
	if !p.TakeOver {
		return 0, nil
	}
	ctx, cancel := context.WithTimeout(ctx, 15*time.Minute)
	defer cancel()
	err = offsite.With(ctx, k.Remotes().At(p.Remote), func(r offsite.Remote) (err error) {
		taken, err = r.TakeOver(ctx, stored.Remotes[p.Remote].Cluster, p.Guests)
		return err
	})
	return taken, err
}

func (accepter) Investigate(_ context.Context, c command.Command) (command.Verdict, error) {
	return deps.NotDone("%s failed during the command; repeat it, which does only what is missing", c.Executor), nil
}

// Result implements deps.DirectCommand. Finish has attached the result.
func (accepter) Result(context.Context, command.Command, acceptPlan) any { return nil }
