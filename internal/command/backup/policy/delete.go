package policy

import (
	"cmp"
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/policyedit"
)

// deleter implements backup.policy-delete.
type deleter struct {
	policyedit.Editor[api.BackupPolicyDeleteArgs, deletePlan]
}

func (k deleter) declare() command.Kind {
	declared := k.Type(k.plan, k.explain)
	declared.Brief = true
	return kind.New(k.Engine, declared)
}

type deletePlan struct{ api.BackupPolicy }

// Apply implements policyedit.Edit.
func (p deletePlan) Apply(d policy.Document) error {
	d.Delete(p.Name)
	return nil
}

// Summary implements policyedit.Edit.
func (p deletePlan) Summary() []api.Text {
	return []api.Text{api.Textf("backup policy %s is deleted", p.Name), api.Textf("its backups remain in %s", p.Dir)}
}

// Result implements policyedit.Edit.
func (p deletePlan) Result() any { return p.BackupPolicy }

func (k deleter) plan(ctx context.Context, a api.BackupPolicyDeleteArgs) (command.Plan, error) {
	d, err := k.Policies().Read(ctx)
	p, found := d.Policies[a.Name]
	if !found {
		return command.Plan{}, cmp.Or(err, api.NoBackupPolicy(a.Name))
	}
	warnCopiesEnd(ctx, d, p)
	k.WarnUnprotected(ctx, d, deletePlan{p})
	return policyedit.Encode(deletePlan{p}, a.Name)
}
