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

	// A remote that the cluster knows can be forgotten even if the configuration no longer has it.
	_, known := stored.Remotes[a.Remote]
	forgetsKnown := a.Undo && known
	if !forgetsKnown {
		remote, err := k.Remotes().Open(ctx, a.Remote)
		if err != nil {
			return command.Plan{}, err
		}
		a.Remote = remote.Path
	}
	if a.Undo {
		if err := checkUnused(stored, a.Remote); err != nil {
			return command.Plan{}, err
		}
	}

	plan := acceptPlan{BackupRemoteAcceptArgs: a}
	if a.TakeOver {
		plan.Guests, err = k.clusterGuests(ctx)
		if err != nil {
			return command.Plan{}, err
		}
		api.Warn(ctx, api.WarnProtection, "", "the policies of this cluster will expire what other clusters have uploaded of its guests")
	}

	target := deps.GuestTarget("backup remote "+a.Remote, a.Remote)
	return command.Plan{Targets: []command.Target{target}, Record: plan, Notes: []string{plan.summary()}, Once: true}, nil
}

// checkUnused fails if a policy copies to a remote.
func checkUnused(stored policy.Document, remote string) error {
	for _, p := range stored.Policies {
		if p.CopyTo == remote {
			return deps.InUse("policy %s copies to %s; end that first with --copy-to ''", p.Name, remote)
		}
	}
	return nil
}

// clusterGuests returns the sorted UUIDs of the guests on all hosts.
func (k accepter) clusterGuests(ctx context.Context) ([]string, error) {
	all, err := k.Lookup().Everywhere(ctx, lookup.Query{})
	if err != nil {
		return nil, err
	}
	if err := all.Err(); err != nil {
		return nil, err
	}

	var uuids []string
	for _, guest := range all.Copies {
		uuids = append(uuids, guest.UUID)
	}
	return api.SortedSet(uuids), nil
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

	verdict := deps.Done("%s", p.summary())
	if p.TakeOver {
		verdict.Reason += fmt.Sprint("; chains taken over: ", taken)
	}
	verdict, err = deps.WithResult(verdict, api.BackupRemoteAcceptResult{Remote: p.Remote, TakenOver: taken})
	if err != nil {
		return verdict, err
	}
	return k.Conclude(ctx, c.Key, verdict)
}

// apply carries out a plan, and returns the number of chains that it has taken over.
func (k accepter) apply(ctx context.Context, key string, p acceptPlan) (int, error) {
	if p.Undo {
		return 0, k.forget(ctx, key, p.Remote)
	}

	stored, err := k.accept(ctx, key, p.Remote)
	if err != nil {
		return 0, err
	}
	backups.TryElsewhere(ctx, k.Deps, p.Remote)

	if !p.TakeOver {
		return 0, nil
	}
	return k.takeOver(ctx, p, stored.Remotes[p.Remote].Cluster)
}

// forget removes what the cluster expects at a path, unless a policy has begun to copy there since the plan was made.
func (k accepter) forget(ctx context.Context, key, remote string) error {
	var refusal error
	_, err := k.UpdatePolicies(ctx, key, func(d policy.Document) {
		refusal = checkUnused(d, remote)
		if refusal == nil {
			delete(d.Remotes, remote)
		}
	})
	return cmp.Or(err, refusal)
}

// accept records the ID of the remote that this host sees at a path, and returns the updated document. If the ID is new, all
// uploads to that path become due.
func (k accepter) accept(ctx context.Context, key, remote string) (policy.Document, error) {
	id, err := k.Remotes().Identify(ctx, remote, nil)
	if err != nil {
		return policy.Document{}, err
	}
	return k.UpdatePolicies(ctx, key, func(d policy.Document) {
		if !slices.Contains(d.Remotes[remote].IDs, id) {
			d.Accept(remote, id, offsite.NewID())
			d.CopyAgain(remote, k.Now().UTC())
		}
	})
}

// takeOverTimeout bounds claiming the chains in a remote.
const takeOverTimeout = 15 * time.Minute

// takeOver makes the cluster with an ID the owner of all chains of the planned guests, and returns how many it has claimed.
func (k accepter) takeOver(ctx context.Context, p acceptPlan, cluster string) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, takeOverTimeout)
	defer cancel()

	var taken int
	err := offsite.With(ctx, k.Remotes().At(p.Remote), func(r offsite.Remote) (err error) {
		taken, err = r.TakeOver(ctx, cluster, p.Guests)
		return err
	})
	return taken, err
}

func (accepter) Investigate(_ context.Context, c command.Command) (command.Verdict, error) {
	return deps.NotDone("%s failed during the command; repeat it, which does only what is missing", c.Executor), nil
}

// Result implements deps.DirectCommand. Finish has attached the result.
func (accepter) Result(context.Context, command.Command, acceptPlan) any { return nil }
