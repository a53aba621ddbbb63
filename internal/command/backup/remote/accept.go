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
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/backups"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/peer/hosts"
)

// accepter implements backup.remote-accept. Its work can be repeated.
type accepter struct{ deps.Deps }

type acceptPlan struct {
	api.BackupRemoteAcceptArgs
	Guests []string `json:"guests,omitempty"` // UUIDs of those whose chains are taken over
}

func (k accepter) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.BackupRemoteAcceptArgs, acceptPlan]{
		Plan:    k.plan,
		Explain: k.explain,
		Work:    kind.Direct(k.finish),
		Judge:   k.judge,
	})
}

func (k accepter) plan(ctx context.Context, a api.BackupRemoteAcceptArgs) (command.Plan, error) {
	if a.Undo && a.TakeOver {
		return command.Plan{}, refuse.BadRequest("specify either --take-over or --undo")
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

	target := command.GuestTarget("backup remote "+a.Remote, a.Remote)
	return command.Plan{Targets: []command.Target{target}, Record: plan, Notes: []string{plan.summary()}, Once: true}, nil
}

// checkUnused fails if a policy copies to a remote.
func checkUnused(stored policy.Document, remote string) error {
	for _, p := range stored.Policies {
		if p.CopyTo == remote {
			return refuse.InUse("policy %s copies to %s; end that first with --copy-to ''", p.Name, remote)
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

// finish retries no error, because a remote may stay out of reach for days. Its failure leaves open what has been done.
func (k accepter) finish(ctx context.Context, r *kind.Run[acceptPlan]) error {
	taken, err := k.apply(ctx, r.Key, r.Plan)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		return kind.Failed("%v; repeat the command", err)
	}

	if r.Plan.TakeOver {
		r.Note("chains taken over: %d", taken)
	}
	r.SetResult(api.BackupRemoteAcceptResult{Remote: r.Plan.Remote, TakenOver: taken})
	return kind.Done("%s", r.Plan.summary())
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
	_, err := k.BackupStore().UpdatePolicies(ctx, key, func(d policy.Document) {
		refusal = checkUnused(d, remote)
		if refusal == nil {
			delete(d.Remotes, remote)
			d.ForgetOffsite(remote)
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
	return k.BackupStore().UpdatePolicies(ctx, key, func(d policy.Document) {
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

func (accepter) judge(_ context.Context, r *kind.Run[acceptPlan]) error {
	return kind.Failed("%s failed during the command; repeat it, which does only what is missing", r.Executor)
}

func (k accepter) explain(ctx context.Context, d *command.Description, p acceptPlan) error {
	stored, err := k.Policies().Read(ctx)
	if err != nil {
		return err
	}
	var accepted string
	if n := len(stored.Remotes[p.Remote].IDs); n > 0 {
		accepted = fmt.Sprint(n, " known")
	}

	remote := command.Object{Name: "remote " + p.Remote}
	if p.Undo {
		d.Change(remote, "accepted identities", accepted, "")
		return nil
	}
	d.Change(remote, "accepted identities", accepted, "the present one is added, if it is new")
	for _, host := range hosts.Others(ctx, k.Engine, k.Host).Down { // the others can try the remote only once it is accepted
		api.Warn(ctx, api.WarnProtection, host, "uploads on %s may fail: %v", host, hosts.ErrDown)
	}
	if p.TakeOver {
		change := d.Change(remote, "owner of the chains of this cluster's guests", "the cluster that has uploaded them", "this cluster")
		change.Detail = fmt.Sprint("guests: ", len(p.Guests))
	}
	return nil
}
