package policies

import (
	"cmp"
	"context"
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/command"
)

// deleter implements backup.policy-delete.
type deleter struct {
	editor[api.BackupPolicyDeleteArgs, deletePlan]
}

type deletePlan struct{ api.BackupPolicy }

func (p deletePlan) apply(d policy.Document) error {
	d.Delete(p.Name)
	return nil
}

func (p deletePlan) summary() string {
	return fmt.Sprintf("backup policy %s is deleted; its backups remain in %s", p.Name, p.Dir)
}

func (p deletePlan) result() any { return p.BackupPolicy }

func (k deleter) Plan(ctx context.Context, a api.BackupPolicyDeleteArgs) (command.Plan, error) {
	d, err := k.Policies().Read(ctx)
	p, found := d.Policies[a.Name]
	if !found {
		return command.Plan{}, cmp.Or(err, api.NoBackupPolicy(a.Name))
	}
	k.warnUnprotected(ctx, d, deletePlan{p})
	return encode(deletePlan{p}, a.Name)
}
