// Package backup implements the commands that access only a backup directory or a remote: list, verify, prune, delete and copy.
// They run on the host that the user selects, because only that host is known to have the directory.
//
// It also implements backup.exclude, which leaves disks out of all backups of a guest. The other verbs have packages below this
// one, except that test is in restore, and that status is a query in service/autobackup.
package backup

import (
	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/policyedit"
)

// Types declares the command types of this package.
func Types(d deps.Deps) []deps.Type {
	return []deps.Type{
		{
			Name: api.KindBackupList, Access: deps.Members, Kind: lister{directoryCommand{d}}.declare(),
			Recovery: deps.OnlyBackups,
		},
		{
			Name: api.KindBackupVerify, Access: deps.Members, Kind: verifier{directoryCommand{d}}.declare(),
			Recovery: deps.OnlyBackups,
		},
		{
			Name: api.KindBackupPrune, Access: deps.Members, Kind: pruner{directoryCommand{d}}.declare(),
			Recovery: deps.OnlyBackups,
		},
		{
			Name: api.KindBackupDelete, Access: deps.Members, Kind: deleter{directoryCommand{d}}.declare(),
			Recovery: deps.OnlyBackups,
		},
		{
			Name: api.KindBackupCopy, Access: deps.Root("copy backups to a remote, because that needs its credentials"),
			Kind:     copier{directoryCommand{d}}.declare(),
			Recovery: deps.OnlyBackups,
		},
		{
			Name: api.KindBackupExclude, Access: deps.Members,
			Kind:     excluder{policyedit.Editor[api.BackupExcludeArgs, excludePlan]{Deps: d}}.declare(),
			Recovery: deps.OnlyMetadata,
		},
	}
}
