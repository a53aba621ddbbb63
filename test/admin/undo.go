package admin

import (
	"slices"

	"virtlvm/internal/api"
)

// undoRestore restores a backup in place, and then gives the guest its disks back.
func (a *administrator) undoRestore(b *backup) {
	g := b.of
	if b.contents == nil || b.partial || !slices.Contains(a.guests, g) {
		return
	}
	a.stop(g)
	before := g.contents()
	if !a.restore(b, "") {
		return
	}
	command(a, api.KindBackupUndo, api.BackupUndoArgs{Guest: g.name}, func(r api.BackupUndoResult, _ api.Command) {
		g.home = r.Host
		a.replaceDisks(g, before)
	})
}
