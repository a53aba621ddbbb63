// Package policy implements backup.policy-set, backup.policy-run and backup.policy-delete. The list of policies is a query
// in service/autobackup.
package policy

import (
	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/policyedit"
)

// Types declares the command types of this package.
func Types(d deps.Deps) []deps.Type {
	return []deps.Type{
		{
			Name: api.KindBackupPolicySet, Access: deps.Root("set a backup policy, because it runs as root"),
			Kind:     setter{policyedit.Editor[api.BackupPolicySetArgs, setPlan]{Deps: d}}.declare(),
			Recovery: deps.OnlyMetadata,
		},
		{
			Name: api.KindBackupPolicyRun, Access: deps.Root("run a backup policy, because it also prunes as root"),
			Kind:     runner{policyedit.Editor[api.BackupPolicyRunArgs, runPlan]{Deps: d}}.declare(),
			Recovery: deps.OnlyMetadata,
		},
		{
			Name: api.KindBackupPolicyDelete, Access: deps.Root("delete a backup policy"),
			Kind:     deleter{policyedit.Editor[api.BackupPolicyDeleteArgs, deletePlan]{Deps: d}}.declare(),
			Recovery: deps.OnlyMetadata,
		},
	}
}
