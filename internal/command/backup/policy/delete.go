package policy

import (
	"cmp"
	"context"
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/policyedit"
)

// deleter implements backup.policy-delete.
type deleter struct {
	policyedit.Editor[api.BackupPolicyDeleteArgs, deletePlan]
}

type deletePlan struct{ api.BackupPolicy }

// Apply implements policyedit.Edit.
func (p deletePlan) Apply(d policy.Document) error {
	d.Delete(p.Name)
	return nil
}

// Summary implements policyedit.Edit.
func (p deletePlan) Summary() string {
	return fmt.Sprintf("backup policy %s is deleted; its backups remain in %s", p.Name, p.Dir)
}

// Result implements policyedit.Edit.
func (p deletePlan) Result() any { return p.BackupPolicy }

func (k deleter) Plan(ctx context.Context, a api.BackupPolicyDeleteArgs) (command.Plan, error) {
	d, err := k.Policies().Read(ctx)
	p, found := d.Policies[a.Name]
	if !found {
		return command.Plan{}, cmp.Or(err, api.NoBackupPolicy(a.Name))
	}
	warnCopiesEnd(ctx, d, p)
	k.WarnUnprotected(ctx, d, deletePlan{p})
	return policyedit.Encode(deletePlan{p}, a.Name)
}
