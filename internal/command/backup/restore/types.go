// Package restore implements backup.restore, backup.undo, and backup.test, which restores a backup to a transient guest. A restore
// runs on the host that the user selects, because only that host is known to have the directory.
package restore

import (
	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/newvolumes"
)

// Types declares the command types of this package.
func Types(d deps.Deps) []deps.Type {
	return []deps.Type{
		{
			Name: api.KindBackupTest, Access: deps.Root("test a backup, because that runs its guest definition"),
			Kind:     tester{d}.declare(),
			Recovery: deps.NoRecovery("its guest is transient, and the daemons remove its scratch volumes"),
		},
		{
			Name:      api.KindBackupRestore,
			Access:    deps.Root("restore a backup, because its guest definition can grant access to any file on the host"),
			Kind:      newvolumes.Kind(d, restorer{d}),
			Recovery:  deps.Recovery{Intent: Recover, As: []string{api.KindVolumeFlatten}},
			Redefines: true,
		},
		{
			Name:      api.KindBackupUndo,
			Access:    deps.Root("undo a restore, because the previous guest definition can grant access to any file on the host"),
			Kind:      undoer{d}.declare(),
			Recovery:  deps.Recovery{Intent: recoverUndo},
			Redefines: true,
		},
	}
}
