package create

import (
	"context"
	"maps"
	"reflect"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/access"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/backups"
	"virtlvm/internal/command/shared/refuse"
)

// The backup of an operator goes to the directory of a policy, with the policy's settings. It is no run of that policy, so the
// retention rules do not count it, and no prune follows it.

// allowance is what a policy allows the operators of a guest.
type allowance struct {
	Policy string `json:"policy"`
	Most   int    `json:"most"` // backups between two of the policy
}

// checkOperatorArgs refuses a delegate every argument but the guest.
func checkOperatorArgs(ctx context.Context, a api.BackupCreateArgs) error {
	_, isDelegated := command.DelegateOf(ctx)
	if len(a.ExcludeDisks) == 0 {
		a.ExcludeDisks = nil
	}
	if isDelegated && !reflect.DeepEqual(a, api.BackupCreateArgs{Guest: a.Guest}) {
		return access.Denied("an operator can specify only the guest; run %s", api.Advise("virtlvm backup create %s", a.Guest))
	}
	return nil
}

// planForOperator completes a plan with the first of the guest's policies that allows a further backup.
func (k backupCreate) planForOperator(ctx context.Context, p *createPlan, src source) error {
	stored, err := k.Policies().Read(ctx)
	if err != nil {
		return err
	}
	refusal := refuse.BadRequest("no backup policy lets operators back up guest %s; ask root to run %s",
		src.Name, api.Advise("virtlvm backup policy set POLICY --operator-backups 2"))
	asRoot := command.WithRoot(ctx, true) // root has chosen the directory
	for _, name := range slices.Sorted(maps.Keys(stored.Under(src.UUID, src.Name, src.Tags, k.Now()).Runs)) {
		policy := stored.Policies[name]
		if policy.OperatorBackups == 0 {
			continue
		}
		repo, err := k.selectDirectory(asRoot, backups.Place{Dir: policy.Dir, Mount: policy.Mount}, src)
		if err != nil {
			return err
		}
		p.Dir = policy.Dir
		p.Path = repo.Path
		p.Compress = policy.Compress
		p.Bandwidth = policy.Bandwidth
		p.Operator = allowance{Policy: name, Most: policy.OperatorBackups}
		refusal = k.checkAllowance(ctx, *p)
		if api.KindOf(refusal) != api.KindForbidden {
			return refusal
		}
	}
	return refusal
}

// checkAllowance refuses the backup of an operator if there are enough. Start calls it again under the locks of the guest.
func (k backupCreate) checkAllowance(ctx context.Context, p createPlan) error {
	if p.Operator.Policy == "" {
		return nil
	}
	taken, err := k.repo(p).TakenByOperators(ctx, p.Operator.Policy)
	if err != nil {
		return refuse.TimeoutAsRefusal(err)
	}
	if taken >= p.Operator.Most {
		return access.Denied("operators have reached their limit of %d on the backups of guest %s; wait for the next run of policy %s, "+
			"which %s shows", p.Operator.Most, p.Guest, p.Operator.Policy, api.Advise("virtlvm backup status %s", p.Guest))
	}
	return nil
}
