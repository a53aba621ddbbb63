// Package remote implements backup.remote-accept, and the check that follows 'backup remote set'. The rclone configuration
// itself is stored, listed and deleted by service/alarms, together with the notification targets.
package remote

import (
	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/deps"
)

// Types declares the command types of this package.
func Types(d deps.Deps) []deps.Type {
	return []deps.Type{{
		Name: api.KindBackupRemoteAccept, Access: deps.Root("accept a remote, because that needs its credentials"),
		Kind: accepter{d}.declare(), Recovery: deps.OnlyBackups,
	}}
}
